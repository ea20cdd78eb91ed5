// @tier night
import { defineSaga, defineTask } from 'quorate';
import { expect, it } from 'vitest';
import { ledgerIn } from './harness/ledger.js';
import { procedure } from './harness/page.js';
import { database, replica } from './harness/servers.js';
import { traffic, until } from './harness/traffic.js';

const page = procedure('docs/tcc-saga/concurrency.md#change-or-remove-a-limit');

it.each(['task', 'saga'] as const)('a waiting %s starts once its limit is removed', async (kind) => {
  const url = await database();
  const ledger = await ledgerIn(url);
  const onCompleted = (tx, { input: n }) => ledger.record(tx, { key: String(n), n });
  const key = () => 'tenant';
  // Under either limit, the first request keeps all others waiting.
  const define = (isLimited: boolean) =>
    kind === 'task'
      ? defineTask('import', () => undefined, {
          onCompleted,
          ...(isLimited && { rateLimit: { limit: 1, perMs: 3_600_000, key } }),
        })
      : defineSaga(
          'import',
          async (s, n: number) => {
            if (n === 0) await s.waitFor('go');
          },
          {
            onCompleted,
            ...(isLimited && { limit: { perKey: 1, key } }),
          },
        );
  const start = async (isLimited: boolean) => {
    const definition = define(isLimited);
    return { ...(await replica(url, { sagas: [definition] })), definition };
  };
  const old = await start(true);
  let current = old;
  const requests = traffic(
    (input) => current.q.coordinator.begin(current.definition, { id: `${input}`, input }),
    {
      everyMs: 60,
    },
  );
  async function blocked(): Promise<number> {
    const use = { env: { DATABASE_URL: url }, replace: { queues: 'queues --json' } };
    return JSON.parse(await page.run('quorate queues', use)).queues[0]?.counts.blocked ?? 0;
  }
  await until('a backlog', async () => (await blocked()) >= 20);

  const wake = () => page.run('saga retry', { env: { DATABASE_URL: url } });
  // Mishap: the command comes before the deployment, so the work goes on waiting.
  await wake();
  await requests.more(5);
  current = await start(false);
  await requests.more(5);
  await old.stop();
  await wake();
  await requests.more(5);

  await requests.stop();
  await ledger.expectClean(requests.accepted.slice(kind === 'saga' ? 1 : 0));
  expect([await blocked(), requests.failed]).toEqual([0, []]);
});
