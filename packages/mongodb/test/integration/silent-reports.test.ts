// @tier slow
import { systemRuntime } from '@quorate/runtime';
import { expect, test } from 'vitest';
import { handleOf } from '../../src/handle.js';
import { sagaStores } from '../../src/sagas/stores.js';
import { testDatabase } from './server.js';

test('an idle worker reads the queues while another reports work without progress', async () => {
  await using site = await testDatabase({}, { timeoutMs: 120_000 });
  const options = { runtime: systemRuntime, timeoutMs: 120_000, idleTimeoutMs: 120_000, hooksPerCommit: 1 };
  const census = sagaStores(handleOf(site.database)).census(options, new AbortController().signal);
  for (const silent of [false, true]) {
    await census.reports.write('holder', JSON.stringify([{ name: 'job', silent }]));
    expect(await census.hasWork()).toBe(silent);
  }
});
