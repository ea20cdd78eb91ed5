// Events on MongoDB under random transactions, failures and relays: npm run fuzz -- mongodb-events --seed 1 --runs 100
import { parseArgs } from 'node:util';
import { testDatabase } from '../integration/server.js';
import { eventsTrial } from './events-trial.js';

const { values } = parseArgs({
  options: { seed: { type: 'string', default: '1' }, runs: { type: 'string', default: '20' } },
});
await using world = await testDatabase();
for (let seed = Number(values.seed); seed < Number(values.seed) + Number(values.runs); seed++)
  console.log(`seed ${seed} passed`, JSON.stringify(await eventsTrial(seed, { db: world.db })));
