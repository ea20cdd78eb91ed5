import type { Timings } from './days.js';

const SILENT_DAYS = [
  'told of the cut',
  'back after the cut',
  'told of the freeze',
  'back after the freeze',
  'closed',
  'taken over',
];

/** The matrix as a table of Markdown, in seconds. */
export function tableOf(results: ReadonlyMap<string, Timings>, columns = SILENT_DAYS): string {
  const seconds = (ms: number | undefined) =>
    ms === undefined ? '' : Number.isNaN(ms) ? 'unaffected' : (ms / 1_000).toFixed(1);
  const lines = [...results]
    .sort(([a], [b]) => a.localeCompare(b))
    .map(([name, timings]) => [name, ...columns.map((column) => seconds(timings[column]))]);
  const head = ['part', ...columns];
  return [head, head.map(() => '---'), ...lines].map((cells) => `| ${cells.join(' | ')} |`).join('\n');
}
