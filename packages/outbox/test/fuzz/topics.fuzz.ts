// npm run fuzz -- topics --seed 1 --runs 100                  random histories in virtual time
// npm run fuzz -- topics --database postgres --seconds 30     a rate limit over three processes on a real server
import { runSeeds } from './run-seeds.js';
import { topicsTrial } from './topics-trial.js';

if (process.argv.some((argument) => argument.startsWith('--database'))) await import('./rate-on-servers.js');
else await runSeeds((seed) => topicsTrial(seed, { hasBatches: seed % 2 === 0 }));
