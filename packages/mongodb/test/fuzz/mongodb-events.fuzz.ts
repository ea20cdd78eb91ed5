// Events on MongoDB under random transactions, failures and relays: npm run fuzz -- mongodb-events --seed 1 --runs 100
import { runSeeds } from '../../../outbox-and-event-sync/test/fuzz/run-seeds.js';
import { testDatabase } from '../integration/server.js';
import { eventsTrial } from './events-trial.js';

await using world = await testDatabase();
await runSeeds((seed) => eventsTrial(seed, { db: world.db }));
