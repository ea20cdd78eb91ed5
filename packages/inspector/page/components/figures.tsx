import type { JSX } from 'preact';
import type { Cell } from '../../src/wire.js';
import { figure } from '../format.js';

/** Figures with their names. */
export function Figures({
  figures,
}: {
  readonly figures: Readonly<Record<string, Cell>>;
}): JSX.Element | null {
  const all = Object.entries(figures);
  if (all.length === 0) return null;
  return (
    <dl class="figures">
      {all.map(([name, value]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{figure(value)}</dd>
        </div>
      ))}
    </dl>
  );
}
