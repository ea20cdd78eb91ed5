// `npm run fuzz -- erasure --seed 1 --runs 8`. The seed chooses the database.
import { parseArgs } from 'node:util';
import { KINDS } from './databases.js';
import { erasureTrial } from './erasure-trial.js';

const { values } = parseArgs({
  options: { seed: { type: 'string', default: '1' }, runs: { type: 'string', default: '8' } },
});
for (let seed = Number(values.seed); seed < Number(values.seed) + Number(values.runs); seed++) {
  const kind = KINDS[seed % KINDS.length] ?? 'sqlite';
  console.log(`seed ${seed} on ${kind}`);
  console.log(await erasureTrial(kind, seed));
}
