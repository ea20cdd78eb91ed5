// `npm run fuzz -- drains --seed 1 --runs 100`. The seed chooses the database, unless `--database` names one.
import { parseArgs } from 'node:util';
import { drainTrial, PLACES } from './drain-trial.js';

const { values } = parseArgs({
  options: {
    seed: { type: 'string', default: '1' },
    runs: { type: 'string', default: '100' },
    database: { type: 'string' },
  },
});
const places = PLACES.filter((one) => one === (values.database ?? one));
let pieces = 0;
for (let seed = Number(values.seed); seed < Number(values.seed) + Number(values.runs); seed++) {
  const place = places[seed % places.length];
  if (place === undefined) throw new Error(`--database must be one of ${PLACES.join(', ')}`);
  console.log(`seed ${seed} on ${place}`);
  try {
    pieces += await drainTrial(place, seed);
  } catch (error) {
    console.error(error);
    console.error(`failed: npm run fuzz -- drains --seed ${seed} --runs 1 --database ${place}`);
    // Code that hangs may keep the process alive.
    process.exit(1);
  }
}
console.log(`${values.runs} seeds from ${values.seed} have passed, with ${pieces} pieces of code`);
