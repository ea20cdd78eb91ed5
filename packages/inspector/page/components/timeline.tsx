import type { JSX } from 'preact';
import type { TimelineSpan } from '../../src/panel.js';
import { duration } from '../format.js';
import { Bar } from './bar.js';

/** Steps in their order, each with its outcome, its share of the whole time, and its error. */
export function Timeline({ spans }: { readonly spans: readonly TimelineSpan[] }): JSX.Element {
  const knownMs = Math.max(1, ...spans.map(({ startMs, endMs }) => endMs ?? startMs));
  // Spans that still last reach beyond all that is known.
  const totalMs = spans.some(({ endMs }) => endMs === undefined) ? 1.25 * knownMs : knownMs;
  return (
    <ol class="timeline">
      {spans.map(({ label, startMs, endMs, error = '', note, tone, untimed }) => (
        <li class={tone ?? (error !== '' ? 'bad' : endMs === undefined ? 'busy' : 'good')}>
          <span class="dot" />
          <strong>{label}</strong>
          <span class="outcome">{note}</span>
          {untimed !== true && (
            <>
              <Bar from={startMs / totalMs} to={(endMs ?? totalMs) / totalMs} />
              <span class="took">{timeOf(startMs, endMs)}</span>
            </>
          )}
          {error !== '' && <code>{error}</code>}
        </li>
      ))}
    </ol>
  );
}

function timeOf(startMs: number, endMs: number | undefined): string {
  if (endMs === undefined) return 'goes on';
  return endMs === startMs ? `at ${duration(endMs)}` : duration(endMs - startMs);
}
