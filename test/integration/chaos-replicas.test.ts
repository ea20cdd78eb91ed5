// @tier slow
import { expect, test } from 'vitest';
import { Programs } from '../chaos/bundle.js';
import { runReplicas } from '../chaos/replicas/run.js';

test('deleted keys stay deleted on a replica on SQLite that was away for longer than the log', async () => {
  using programs = new Programs();
  const { findings, counts } = await runReplicas({
    programs,
    mode: 'primary',
    store: 'sqlite',
    seed: 1,
    faults: ['long-absence'],
  });
  expect(findings).toEqual([]);
  expect(counts['compactions']).toBeGreaterThanOrEqual(6);
}, 600_000);
