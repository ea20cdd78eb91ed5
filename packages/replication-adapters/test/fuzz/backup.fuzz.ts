// npm run fuzz -- backup --seed 1 --runs 100
// Prints the first line of each failure and goes on. With `--runs 1` it prints all steps of a failed run.
import { parseArgs } from 'node:util';
import { backupTrial } from './backup-trial.js';

const { values } = parseArgs({
  options: { seed: { type: 'string', default: '1' }, runs: { type: 'string', default: '100' } },
});
const [first, runs] = [Number(values.seed), Number(values.runs)];
const sums: Record<string, number> = {};
let failed = 0;
for (let seed = first; seed < first + runs; seed++) {
  try {
    for (const [name, count] of Object.entries(await backupTrial(seed)))
      sums[name] = (sums[name] ?? 0) + count;
  } catch (error) {
    failed++;
    console.error(runs === 1 ? error : String(error).split('\n')[0]);
  }
  if ((seed - first + 1) % 250 === 0) console.log(`${String(seed - first + 1)} runs so far`);
}
console.log(`${String(runs - failed)} of ${String(runs)} runs from seed ${String(first)} passed`, sums);
if (failed > 0) process.exitCode = 1;
