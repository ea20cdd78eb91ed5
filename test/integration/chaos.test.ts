// @tier slow
import { expect, test } from 'vitest';
import { Programs } from '../chaos/bundle.js';
import { runChaos } from '../chaos/run.js';

test('the books of a bank on postgres are right after an asynchronous fail-over and a wrong clock', async () => {
  const faults = ['async-failover', 'wrong-clock'] as const;
  using programs = new Programs();
  const { findings, counts } = await runChaos({
    programs,
    database: 'postgres',
    seed: 2,
    minutes: 0.1,
    faults,
  });
  expect(findings).toEqual([]);
  expect(counts['loss']).toBeGreaterThan(0);
});
