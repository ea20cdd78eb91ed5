// @tier night
import { expect, it } from 'vitest';
import { quorateCommand } from './harness/command.js';
import { procedure } from './harness/page.js';
import { sql } from './harness/servers.js';
import { shopSite } from './harness/atomic-shop.js';
import { traffic, until } from './harness/traffic.js';

const page = procedure('docs/atomic-commit/recovery.md#rotate-a-login');

async function shopWithOldLogin() {
  const site = await shopSite('log');
  const admin = (text: string) => sql(site.urlOf('orders'), text);
  await admin('create role old_login login; create role new_login login');
  for (const name of ['orders', 'stock', 'log'])
    for (const kind of ['tables', 'sequences'])
      await sql(site.urlOf(name), `grant all on all ${kind} in schema public to old_login`);
  return { site, admin };
}

it('processes of each login end the branches of the other', async () => {
  const { site, admin } = await shopWithOldLogin();
  const old = site.start('log', 'old_login');
  let current = old;
  const requests = traffic((n) => current.order(n), { everyMs: 200 });
  await requests.more(5);

  await admin(page.sql('set role'));
  // Mishap: the first new process dies, and the deployment stops.
  await site.crash(1_000_001, 'log', 'new_login');
  await until(
    'its order',
    async () => (await sql(site.urlOf('stock'), 'select from ledger where n = 1000001')).length,
  );

  current = site.start('log', 'new_login');
  await requests.more(2);
  await old.stop();
  await site.crash(1_000_002, 'log', 'old_login');
  await admin(page.sql('nologin'));
  await until(
    'its order',
    async () => (await sql(site.urlOf('stock'), 'select from ledger where n = 1000002')).length,
  );

  await requests.stop();
  await site.expectOrders([1_000_001, 1_000_002, ...requests.accepted]);
  expect([requests.failed, old.errors, current.errors]).toEqual([[], [], []]);
});

it('with the grant alone, an old process names a cure that works', async () => {
  const { site, admin } = await shopWithOldLogin();
  await admin('grant old_login to new_login');
  const old = site.start('log', 'old_login');
  const requests = traffic(old.order, { everyMs: 200 });
  await site.crash(1_000_001, 'log', 'new_login');

  await until('the report', () => old.errors.length > 0);
  expect(old.errors[0].code).toBe('RECOVERY_DENIED');
  expect(old.errors[0].message).toContain('login "new_login" end it, or use quorate atomic resolve');
  await expect(admin('grant new_login to old_login')).rejects.toThrow('is a member of');
  await requests.stop();
  const [orders, stock, log] = ['orders', 'stock', 'log'].map((name) => site.urlOf(name, 'new_login'));
  const flags = [
    '--name',
    'shop',
    '--older-than-s',
    '0',
    '--databases',
    `${orders},${stock}`,
    '--decisions',
    log,
  ];
  expect(await quorateCommand(['atomic', 'resolve', ...flags])).toMatchObject({ code: 0 });
  await site.expectOrders([1_000_001, ...requests.accepted]);
});
