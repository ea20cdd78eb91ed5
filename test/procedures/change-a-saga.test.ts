// @tier night
import { defineSaga } from 'quorate';
import { expect, it } from 'vitest';
import { moduleWith } from './harness/definitions.js';
import { ledgerIn } from './harness/ledger.js';
import { procedure } from './harness/page.js';
import { purchasesIn } from './harness/purchases.js';
import { database, replica } from './harness/servers.js';
import { traffic, until } from './harness/traffic.js';

const page = procedure('docs/tcc-saga/sagas.md#versions');

it('each saga ends on the version that it began with', async () => {
  const url = await database();
  const ledger = await ledgerIn(url);
  const purchases = await purchasesIn(url);
  const define = (version: number, pause: string) =>
    defineSaga(
      'order',
      async (s, { n, begunOn }) => {
        // It outlasts a deployment.
        await s.sleep(pause, 8_000);
        await s.transaction('ship', {
          run: (tx) => begunOn === version && ledger.record(tx, { key: `${n}`, n }),
        });
      },
      { version },
    );
  const [v1, v2] = [define(1, 'packing'), define(2, 'picking')];
  const check = async (...sagas: object[]) =>
    page.attempt('saga check', {
      replace: { 'dist/sagas.js': await moduleWith(...sagas, purchases.saga, purchases.task) },
      env: { DATABASE_URL: url },
    });

  const start = async (begins: typeof v1, ...sagas: object[]) => ({
    ...(await replica(url, { sagas: [...sagas, purchases.saga], tasks: [purchases.task] })),
    begins,
  });
  const fleet = [await start(v1, v1), await start(v1, v1)];
  const requests = traffic(
    async (n) => {
      const { q, begins } = fleet[n % 2];
      await q.coordinator.begin(begins, { input: { n, begunOn: begins.version } });
      if (n % 3 === 0) await purchases.request(q, n);
    },
    { everyMs: 80 },
  );
  let workersDie = false;
  async function deploy(begins: typeof v1, ...sagas: object[]): Promise<void> {
    for (const at of [0, 1]) {
      const old = fleet[at];
      fleet[at] = await start(begins, ...sagas);
      await requests.more(5);
      await (at === 0 && workersDie ? old.die() : old.stop());
    }
  }
  await requests.more();

  expect((await check(define(1, 'picking'))).text).toContain('DEFINITIONS_CHANGED');
  expect((await check(v2)).text).toContain('version 1 of order is missing');
  expect((await check(v1, v2)).code).toBe(0);
  await deploy(v1, v1, v2);
  await deploy(v2, v1, v2);

  // Mishap: a rollback to the code that lacks the new version.
  await deploy(v1, v1);
  await until('a saga without a worker', async () => (await fleet[0].q.queues()).some(isUnhandled));
  // Not earlier, because the queues count a dead worker's versions for some minutes.
  workersDie = true;
  await deploy(v1, v1, v2);
  await deploy(v2, v1, v2);

  await until('the end of version 1', async () => (await check(v2)).code === 0);
  await deploy(v2, v2);
  await requests.stop();
  await ledger.expectClean(requests.accepted);
  await purchases.expectClean(fleet[0].q);
  expect(requests.failed).toEqual([]);
});

function isUnhandled({ reason }): boolean {
  return reason === 'no-process';
}
