// Random sagas of two services that call two participants, against a ledger: `npm run fuzz -- calls --seed 1 --runs 2000`.
//
// It draws deployments, lost and late messages, prunes, reused ids and restores: see `call-trial.ts`. The code of the last release
// comes from git, and runs beside today's in some episodes. `--no-release` leaves it out.
// Each seed also draws a program from the ways to write a call, with children, loops and late tries: see `call-form-trial.ts`.
// No seed begins after `--minutes`.
import { parseArgs } from 'node:util';
import { integerOption, numberOption, systemRuntime } from '@quorate/runtime';
import { LAST_RELEASE } from '../../../../scripts/releases.js';
import { misreadCallOf } from './call-form-trial.js';
import { wrongCallOf } from './call-trial.js';
import { kitOf } from './earlier-releases.js';

const { values } = parseArgs({
  options: {
    seed: { type: 'string', default: '1' },
    runs: { type: 'string', default: '1000' },
    minutes: { type: 'string', default: '1440' },
    'no-release': { type: 'boolean', default: false },
  },
});
const first = integerOption('--seed', Number(values.seed));
const runs = integerOption('--runs', Number(values.runs));
const release = values['no-release'] ? undefined : await kitOf(LAST_RELEASE);
const untilMs = systemRuntime.monotonic() + 60_000 * numberOption('--minutes', Number(values.minutes));
const drawn = new Map<string, number>();
const count = (what: string): void => void drawn.set(what, (drawn.get(what) ?? 0) + 1);

let [seed, failures] = [first, 0];
for (; seed < first + runs && failures < 3 && systemRuntime.monotonic() < untilMs; seed++) {
  const failure = (await wrongCallOf(seed, { release, count })) ?? (await misreadCallOf(seed, { count }));
  if (failure !== undefined) console.error(failure);
  failures += Number(failure !== undefined);
}
console.log(
  [...drawn]
    .map(([what, times]) => `${what}: ${String(times)}`)
    .sort()
    .join('\n'),
);
console.log(`${String(seed - first)} seeds from ${String(first)}: ${String(failures)} failed`);
process.exit(failures === 0 ? 0 : 1);
