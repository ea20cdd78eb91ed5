// Copies random schemas through random writes, migrations and kills: `npm run fuzz -- sync --seed 1 --runs 100`.
// The copy must end equal to the source with its own tables untouched, or stop with the code of a refusal that was provoked.
import { parseArgs } from 'node:util';
import { integerOption, systemRuntime } from '@quorate/runtime';
import { startPostgres } from '@quorate/testing';
import { planOf } from './sync-plan.js';
import { play, shrink } from './sync-run.js';

const { values } = parseArgs({
  options: {
    seed: { type: 'string', default: String(Math.floor(systemRuntime.random() * 1e9)) },
    runs: { type: 'string', default: '20' },
    /** The time that a copy has to become equal. */
    'patience-ms': { type: 'string', default: '60000' },
    /** Runs at a time, each on servers of its own. A run mostly waits. */
    parallel: { type: 'string', default: '1' },
    /** Runs on PostgreSQL 18 instead of the local version. */
    recent: { type: 'boolean', default: false },
    'no-shrink': { type: 'boolean', default: false },
  },
});
const number = (name: 'seed' | 'runs' | 'patience-ms' | 'parallel'): number =>
  integerOption(`--${name}`, Number(values[name]), { min: 0 });
const [first, runs, patienceMs] = [number('seed'), number('runs'), number('patience-ms')];

let [next, passed, reloads] = [first, 0, 0];

async function playSeeds(): Promise<void> {
  await using source = await startPostgres({ recent: values.recent });
  await using copy = await startPostgres({ recent: values.recent });
  while (next < first + runs) {
    const seed = next++;
    const plan = planOf(seed);
    const { failure, reports } = await play({ source, copy }, plan, patienceMs);
    reloads += reports.filter((report) => report.includes('COPY_OUTDATED')).length;
    console.log(`seed ${seed}: ${failure ?? 'passed'}`);
    if (failure === undefined) {
      passed++;
      continue;
    }
    process.exitCode = 1;
    console.log([...new Set(reports)].join('\n'));
    if (values['no-shrink']) continue;
    next = Infinity;
    const smallest = await shrink(
      plan,
      async (one) => (await play({ source, copy }, one, patienceMs)).failure !== undefined,
    );
    console.log(JSON.stringify(smallest, undefined, 2));
  }
}

await Promise.all(Array.from({ length: Math.max(1, number('parallel')) }, playSeeds));
console.log(`${passed} runs passed, with ${reloads} new loads`);
