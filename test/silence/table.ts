import type { Timings } from './days.js';

const COLUMNS = [
  'told of the cut',
  'back after the cut',
  'told of the freeze',
  'back after the freeze',
  'closed',
  'taken over',
];

/** The matrix as a table of Markdown, in seconds. */
export function tableOf(results: ReadonlyMap<string, Timings>): string {
  const seconds = (ms: number | undefined) => (ms === undefined ? '' : (ms / 1_000).toFixed(1));
  const lines = [...results]
    .sort(([a], [b]) => a.localeCompare(b))
    .map(([name, timings]) => [name, ...COLUMNS.map((column) => seconds(timings[column]))]);
  const head = ['part', ...COLUMNS];
  return [head, head.map(() => '---'), ...lines].map((cells) => `| ${cells.join(' | ')} |`).join('\n');
}
