// @tier slow
// Seeds of `npm run fuzz -- tasks --only keys`. Each breaks a rule on 1.3.0, which shows that the generator still finds that fault.
import { expect, it } from 'vitest';
import { type Kit, kitOf } from '../fuzz/earlier-releases.js';
import { RULES } from '../fuzz/key-oracle.js';
import { keyFaultOf } from '../fuzz/key-trial.js';
import { SERVERS } from '../fuzz/race-servers.js';

const faulty = await kitOf('efd88356');

async function play(store: keyof typeof SERVERS, seed: number, kit?: Kit): Promise<string | undefined> {
  await using server = await SERVERS[store]();
  return await keyFaultOf(seed, server, kit);
}

it.each([
  [RULES.neighbour, 'sqlite', 8],
  [RULES.health, 'postgres', 1],
  [RULES.order, 'mysql', 3],
  [RULES.room, 'sqlite', 9],
] as const)('no task %s: on %s with seed %i', async (rule, store, seed) => {
  expect(await play(store, seed, faulty)).toContain(rule);
  expect(await play(store, seed)).toBeUndefined();
});
