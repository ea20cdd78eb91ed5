import type { JSX } from 'preact';
import { age } from '../format.js';

/** A time as its age. The pointer shows the time itself. */
export function Age({ iso }: { readonly iso: string }): JSX.Element {
  return (
    <time dateTime={iso} title={iso}>
      {age(Date.parse(iso))}
    </time>
  );
}
