// Work that waits under `limit` is not due, so an idle worker must learn in another way that its holder hangs.
import { deferred, RetryAfterError } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import {
  type AnyDefinition,
  createCoordinator,
  defineSaga,
  defineTask,
  memoryStore,
} from '@quorate/tcc-saga';
import { expect, it } from 'vitest';

const HOUR_MS = 3_600_000;
const total = { limit: { total: 1 } };
const perKey = { limit: { perKey: 1, key: () => 'tenant' } };
const nap = defineSaga('nap', (s) => s.sleep('nap', HOUR_MS));

const HOLDERS: [string, string, (hang: () => Promise<void>) => AnyDefinition][] = [
  ['degraded', 'hangs under a total', (hang) => defineTask('job', hang, total)],
  ['degraded', 'hangs under a key', (hang) => defineTask('job', hang, perKey)],
  [
    'working',
    'is within its timeoutMs',
    (hang) => defineTask('job', hang, { ...perKey, timeoutMs: HOUR_MS }),
  ],
  ['working', 'sleeps', () => defineSaga('job', (s) => s.sleep('nap', HOUR_MS), total)],
  ['working', 'waits for a signal', () => defineSaga('job', (s) => s.waitFor('go'), total)],
  [
    'working',
    'waits for a child',
    () => defineSaga('job', (s) => s.child('nap', nap, { input: undefined, compensate: 'none' }), total),
  ],
  [
    'working',
    'waits for a retry',
    () =>
      defineTask('job', () => Promise.reject(new RetryAfterError(HOUR_MS, { usesAttempt: false })), total),
  ],
];

it.each(HOLDERS)('every worker is %s behind a holder that %s', async (status, _, define) => {
  const runtime = createVirtualRuntime();
  const db = memoryStore({ runtime });
  const released = deferred();
  const job = define(() => released.promise);
  const workers = [[job, nap], [nap]].map((definitions) =>
    createCoordinator({ db, runtime, definitions, onError() {} }),
  );
  const statuses = () => workers.map((worker) => worker.health().status);
  for (const worker of workers) void worker.start();
  await runtime.advance(50_000);
  for (let n = 0; n < 3; n++) await workers[0]?.begin(job, { input: undefined });
  await runtime.advance(240_000);
  expect(statuses()).toEqual([status, status]);
  released.resolve();
  await runtime.advance(30_000);
  expect(statuses()).toEqual(['working', 'working']);
  await Promise.all(workers.map((worker) => worker.close({ drainMs: 0 })));
});
