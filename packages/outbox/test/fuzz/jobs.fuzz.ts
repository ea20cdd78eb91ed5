// npm run fuzz -- jobs --seed 1 --runs 100
import { jobsTrial } from './jobs-trial.js';
import { runSeeds } from './run-seeds.js';

await runSeeds(jobsTrial);
