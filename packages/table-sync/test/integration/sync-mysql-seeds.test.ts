// @tier slow
import { afterAll, expect, it } from 'vitest';
import { planOf } from '../fuzz/mysql-plan.js';
import { play, startServers } from '../fuzz/mysql-run.js';

const servers = await startServers();
afterAll(() => servers[Symbol.asyncDispose]());

it.each([1, 2, 3, 4])('a copy of MySQL shows only states that the source had: seed %i', async (seed) => {
  const { failure, sightings } = await play(servers, planOf(seed), { patienceMs: 30_000 });
  expect(failure).toBeUndefined();
  expect(sightings).toBeGreaterThan(1);
});
