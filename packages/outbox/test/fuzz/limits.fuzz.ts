// npm run fuzz -- limits --seed 1 --runs 100
import { limitsTrial } from './limits-trial.js';
import { runSeeds } from './run-seeds.js';

await runSeeds(limitsTrial);
