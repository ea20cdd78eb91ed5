import type { JobResult } from './runner.js';

/** The table at the end of a night. */
export function tableOf(results: readonly JobResult[], firstSeed: number): string {
  const rows = [
    ['job', 'result', 'seconds', 'seeds', 'to replay'],
    ...results.map(({ job, end, ms, count = 0, command = '' }) => {
      const start = [job.name, end === 'passed' ? end : end.toUpperCase(), String(Math.round(ms / 1_000))];
      if ('command' in job) return [...start, '', end === 'passed' ? '' : command];
      const seeds = job.seedsPerMultiple === undefined ? String(count) : `${count} x usual`;
      return [...start, seeds, end === 'passed' ? `from seed ${firstSeed}` : command];
    }),
  ];
  const widthOf = (column: number): number => Math.max(...rows.map((row) => row[column]?.length ?? 0));
  return rows
    .map((row) =>
      row
        .map((cell, column) => cell.padEnd(widthOf(column)))
        .join('  ')
        .trimEnd(),
    )
    .join('\n');
}
