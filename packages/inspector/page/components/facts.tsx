import type { JSX } from 'preact';
import type { ItemView } from '../../src/wire.js';
import { hrefOf } from '../route.js';
import { Age } from './age.js';

/** The short values of an item, and the links that follow its business keys. */
export function Facts({ item: { facts, keys } }: { readonly item: ItemView }): JSX.Element | null {
  if (facts.length + keys.length === 0) return null;
  return (
    <dl class="card figures facts">
      {facts.map(({ name, value, isTime }) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{isTime ? <Age iso={String(value)} /> : value}</dd>
        </div>
      ))}
      {keys.length > 0 && (
        <div>
          <dt>follow</dt>
          {keys.map((key) => (
            <dd key={key}>
              <a href={hrefOf({ query: { follow: key } })}>{key}</a>
            </dd>
          ))}
        </div>
      )}
    </dl>
  );
}
