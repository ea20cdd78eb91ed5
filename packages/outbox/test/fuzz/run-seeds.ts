import { parseArgs } from 'node:util';

/** Runs a trial for the seeds that `--seed` and `--runs` name, and prints the sums of its counts. */
export async function runSeeds(trial: (seed: number) => Promise<Record<string, number>>): Promise<void> {
  const { values } = parseArgs({
    options: { seed: { type: 'string', default: '1' }, runs: { type: 'string', default: '100' } },
  });
  const sums: Record<string, number> = {};
  for (let run = 0; run < Number(values.runs); run++)
    for (const [name, count] of Object.entries(await trial(Number(values.seed) + run)))
      sums[name] = (sums[name] ?? 0) + count;
  console.log(`${values.runs} runs from seed ${values.seed} passed`, sums);
}
