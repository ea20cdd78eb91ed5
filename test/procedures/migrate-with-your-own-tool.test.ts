// @tier night
import { defineTask } from 'quorate';
import { expect, it } from 'vitest';
import { quorateCommand } from './harness/command.js';
import { ledgerIn } from './harness/ledger.js';
import { procedure } from './harness/page.js';
import { purchasesIn } from './harness/purchases.js';
import { replica, server, sql } from './harness/servers.js';
import { traffic } from './harness/traffic.js';

const page = procedure('docs/sql/migrations.md#with-your-own-tool');

it('printed migrations and grants add tables beside a running service', async () => {
  const { url } = await server('postgres');
  const appUrl = Object.assign(new URL(url), { username: 'app' }).href;
  const ledger = await ledgerIn(url);
  const purchases = await purchasesIn(url);
  await sql(
    url,
    'create role app login; grant all on ledger, ledger_at_seq, purchase_item, purchase_item_id_seq to app',
  );
  const env = { DATABASE_URL: url, QUORATE_SCHEMA: 'quorate' };
  const printed = (flags: string) =>
    page.run('--print --schema', { env, replace: { '--print': `--print ${flags}` } });
  const tool = (statements: string) => sql(url, `begin; ${statements}\n; commit`);
  const doctor = () => page.attempt('doctor', { env: { ...env, DATABASE_URL: appUrl } });

  // The service begins without the table of idempotency keys.
  for (const part of ['locks', 'outbox', 'inbox', 'sagas', 'barrier']) {
    await tool(await printed(`--part ${part}`));
    await tool(await page.run('--print-grants', { env, replace: { app: `app --part ${part}` } }));
  }
  const task = defineTask('mail', () => undefined, {
    onCompleted: (tx, { input: n }) => ledger.record(tx, { key: String(n), n }),
  });
  const start = () =>
    replica(appUrl, {
      schema: 'quorate',
      migrate: false,
      tasks: [task, purchases.task],
      sagas: [purchases.saga],
    });
  const old = await start();
  let current = old;
  const requests = traffic(
    async (input) => {
      await current.q.task(task).begin({ input });
      await purchases.request(current.q, input);
    },
    { everyMs: 100 },
  );
  await requests.more();

  const upgrade = await printed('--part idempotency --from 1');
  // Mishap: the tool breaks off.
  await expect(tool(`${upgrade}\n; select 1 / 0`)).rejects.toThrow('division by zero');
  await tool(upgrade);
  expect((await doctor()).code).not.toBe(0);
  await tool(await page.run('--print-grants', { env }));
  expect(await doctor()).toMatchObject({ code: 0 });
  current = await start();
  await requests.more(5);
  expect(old.errors).toEqual([]);
  await old.die();
  await requests.more();

  const parts = Object.values(JSON.parse((await quorateCommand(['migrate', '--json'], env)).text));
  expect(parts.flatMap(({ applied }) => applied)).toEqual([]);
  await requests.stop();
  await ledger.expectClean(requests.accepted);
  await purchases.expectClean(current.q);
  expect([requests.failed, current.errors]).toEqual([[], []]);
});
