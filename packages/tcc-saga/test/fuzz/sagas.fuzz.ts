// Random function sagas against a ledger: `npm run fuzz -- sagas --seed 1 --runs 1000`. An unhandled rejection ends the run.
import { parseArgs } from 'node:util';
import { failureOf } from './saga-trial.js';

const { values } = parseArgs({
  options: { seed: { type: 'string', default: '1' }, runs: { type: 'string', default: '1000' } },
});
const [first, runs] = [Number(values.seed), Number(values.runs)];
for (let seed = first; seed < first + runs; seed++) {
  const failure = await failureOf(seed);
  if (failure === undefined) continue;
  console.error(failure);
  process.exit(1);
}
console.log(`${String(runs)} programs from seed ${String(first)} agree with the ledger`);
