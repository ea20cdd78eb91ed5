// npm run fuzz -- jobs --seed 1 --runs 100
import { jobsTrial } from './jobs-trial.js';
import { runSeeds } from './run-seeds.js';
import { schedulesTrial } from './schedules-trial.js';

await runSeeds(async (seed) => ({ ...(await jobsTrial(seed)), ...(await schedulesTrial(seed)) }));
