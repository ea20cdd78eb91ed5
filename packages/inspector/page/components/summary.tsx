import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { PageView } from '../../src/wire.js';
import { Chart } from './chart.js';
import { Figures } from './figures.js';

interface Props {
  readonly summary: PageView['summary'];
  readonly charted: readonly string[];
  readonly readAtMs: number;
}

const MAX_READINGS = 300;
const MINUTE_MS = 60_000;

/** The figures of a list. Some are plotted from the moment that it was opened. */
export function Summary({ summary, charted, readAtMs }: Props): JSX.Element | null {
  const [readings, setReadings] = useState<readonly (readonly [number, PageView['summary']])[]>([]);
  useEffect(() => setReadings((last) => [...last.slice(1 - MAX_READINGS), [readAtMs, summary]]), [readAtMs]);
  const titles = charted.filter((name) => typeof summary[name] === 'number');
  const others = Object.entries(summary).filter(([name]) => !titles.includes(name));
  const spanMs = MINUTE_MS * Math.max(1, Math.ceil((readAtMs - (readings[0]?.[0] ?? readAtMs)) / MINUTE_MS));
  const pointsOf = (name: string): [number, number][] =>
    readings.flatMap(([atMs, { [name]: value }]) => (typeof value === 'number' ? [[atMs, value]] : []));
  if (titles.length === 0) return <Figures figures={summary} />;
  return (
    <div class="charts summary">
      {titles.map((title) => (
        <Chart key={title} title={title} points={pointsOf(title)} untilMs={readAtMs} spanMs={spanMs} />
      ))}
      {others.length > 0 && (
        <div class="card">
          <Figures figures={Object.fromEntries(others)} />
        </div>
      )}
    </div>
  );
}
