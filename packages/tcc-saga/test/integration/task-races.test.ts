// @tier slow
// Seeds of `npm run fuzz -- tasks --only races`. Each breaks a rule on 1.2.0, which shows that the generator still finds that fault.
import { expect, it } from 'vitest';
import { type Kit, kitOf } from '../fuzz/earlier-releases.js';
import { SERVERS } from '../fuzz/race-servers.js';
import { playRace, type RaceResult } from '../fuzz/race-trial.js';

const faulty = await kitOf('d0b7f6f8');

async function play(store: keyof typeof SERVERS, seed: number, kit?: Kit): Promise<RaceResult> {
  await using server = await SERVERS[store]();
  return await playRace(seed, server, kit);
}

it.each([
  ['nothing is cancelled by nobody', 'sqlite', 122],
  ['a sound database loses no history', 'sqlite', 8],
  ['nothing runs before its time', 'sqlite', 10],
  ['a task that kills its process fails', 'sqlite', 21],
  ['a living worker keeps its lease', 'postgres', 2],
  ['a living worker keeps its lease', 'mysql', 2],
  ['holds keep no task from starting', 'postgres', 6],
] as const)('%s: on %s with seed %i', async (rule, store, seed) => {
  expect((await play(store, seed, faulty)).broken).toContain(rule);
  expect((await play(store, seed)).story).toBe('');
});

// Whether this seed finds the fault of 1.2.0 depends on the version of Node.
it('the race with seed 13 breaks no rule', async () => {
  expect((await play('sqlite', 13)).story).toBe('');
});
