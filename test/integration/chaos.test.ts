import { expect, test } from 'vitest';
import { runChaos } from '../chaos/run.js';

test('the books of a bank on postgres are right after an asynchronous fail-over and a wrong clock', async () => {
  const faults = ['async-failover', 'wrong-clock'] as const;
  const { findings, counts } = await runChaos({ database: 'postgres', seed: 2, minutes: 0.1, faults });
  expect(findings).toEqual([]);
  expect(counts['loss']).toBeGreaterThan(0);
});
