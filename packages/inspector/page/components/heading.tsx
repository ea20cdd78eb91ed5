import type { ComponentChildren, JSX } from 'preact';
import type { Live } from '../live.js';

interface Props {
  readonly title: string;
  readonly live: Live<object>;
  /** Stands beside the title. */
  readonly children?: ComponentChildren;
}

const TROUBLES = {
  lost: 'The service does not answer; trying again. This is the last that it sent.',
  refused: 'The service does not let this page in any more: open it with its token.',
};

/** The title of a view, and whether the view is still true. */
export function Heading({ title, live: { connection, readAtMs, error }, children }: Props): JSX.Element {
  const time = readAtMs === undefined ? undefined : new Date(readAtMs).toLocaleTimeString('en-GB');
  return (
    <>
      <div class="heading">
        <h1>{title}</h1>
        {children}
        {connection === 'open' ? (
          <span id="connection" class={time === undefined || error !== undefined ? 'neutral' : 'good'}>
            {time === undefined ? 'reading …' : `live, ${time}`}
          </span>
        ) : (
          <p id="connection" class="callout bad" role="alert">
            {TROUBLES[connection]}
          </p>
        )}
      </div>
      {error !== undefined && (
        <p class="callout bad" role="alert">
          This cannot be read now: {error}
        </p>
      )}
    </>
  );
}
