import type { JSX } from 'preact';

/** A part of a whole, from one share to another. */
export function Bar({ from, to }: { readonly from: number; readonly to: number }): JSX.Element {
  return (
    <span class="track">
      <span style={{ marginLeft: `${100 * from}%`, width: `${100 * (to - from)}%` }} />
    </span>
  );
}
