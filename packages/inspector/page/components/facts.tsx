import type { JSX } from 'preact';
import type { ItemView } from '../../src/wire.js';
import { hrefOf } from '../route.js';
import { Age } from './age.js';

interface Props {
  readonly item: ItemView;
  readonly traceUrl: string | undefined;
}

/** The short values of an item, and the links to its trace and its business keys. */
export function Facts({ item: { facts, keys, traceId }, traceUrl }: Props): JSX.Element | null {
  if (facts.length + keys.length === 0 && traceId === undefined) return null;
  return (
    <dl class="card figures facts">
      {facts.map(({ name, value, isTime }) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{isTime ? <Age iso={String(value)} /> : value}</dd>
        </div>
      ))}
      {traceId !== undefined && (
        <div>
          <dt>trace</dt>
          <dd>
            {traceUrl === undefined ? (
              traceId
            ) : (
              <a href={traceUrl.replaceAll('{traceId}', encodeURIComponent(traceId))}>{traceId}</a>
            )}
          </dd>
        </div>
      )}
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
