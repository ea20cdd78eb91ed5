// The barrier and the inbox under real deadlocks: `npm run fuzz -- deadlocks --seed 1 --runs 100`. See `deadlock-trial.ts`.
// The server is MariaDB, unless the variable `MYSQLD` names the program of MySQL.
import { parseArgs } from 'node:util';
import { integerOption } from 'quorate/runtime';
import { openSite } from './deadlock-site.js';
import { deadlockTrial } from './deadlock-trial.js';

const { values } = parseArgs({
  options: { seed: { type: 'string', default: '1' }, runs: { type: 'string', default: '100' } },
});
const first = integerOption('--seed', Number(values.seed));
const runs = integerOption('--runs', Number(values.runs));
const drawn = new Map<string, number>();
const count = (what: string): void => void drawn.set(what, (drawn.get(what) ?? 0) + 1);

const site = await openSite();
console.log((await site.db.query('select version() as server')).rows[0]);
let failures = 0;
for (let seed = first; seed < first + runs; seed++) {
  const problems = await deadlockTrial(site, seed, count);
  for (const problem of problems) console.error(problem);
  failures += Number(problems.length > 0);
}
await site.close();
for (const [what, times] of [...drawn].sort()) console.log(`${what}: ${times}`);
console.log(`${runs} seeds from ${first}: ${failures} failed`);
process.exit(failures === 0 ? 0 : 1);
