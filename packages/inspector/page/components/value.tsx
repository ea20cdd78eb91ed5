import type { JSX } from 'preact';
import type { PanelView, RowView } from '../../src/wire.js';
import { Age } from './age.js';
import { Badge } from './badge.js';
import { Bar } from './bar.js';

interface Props {
  readonly panel: PanelView;
  readonly row: RowView;
  readonly index: number;
}

/** The content of a cell: an age, a state, a share, or text. */
export function Value({ panel, row, index }: Props): JSX.Element | null {
  const [value = '', column = ''] = [row.cells[index], panel.columns[index]];
  if (value === '') return null;
  if (row.times?.includes(index) === true) return <Age iso={String(value)} />;
  if (column === panel.badge)
    return <Badge tone={row.tone ?? (row.alert ? 'bad' : 'neutral')}>{value}</Badge>;
  if (typeof value !== 'number' || !panel.bars.includes(column)) return <>{value}</>;
  return (
    <>
      <Bar from={0} to={value} />
      {(100 * value).toFixed(1)} %
    </>
  );
}
