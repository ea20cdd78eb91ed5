// @tier night
import { expect, it } from 'vitest';
import { between, expectEqual, follow, invoices, logicalServer, SHOP_TABLES } from './harness/copies.js';
import { procedure } from './harness/page.js';
import { backup, sql } from './harness/servers.js';

const restored = procedure('docs/table-sync/copy-moves.md#follow-a-restored-source');
const another = procedure('docs/table-sync/copy-moves.md#follow-another-source');

async function copiedShop() {
  const create = await logicalServer();
  const shop = { source: await create('source'), copy: await create('copy') };
  await sql(shop.source, `${SHOP_TABLES}; create publication shop for table customer, invoice`);
  await sql(shop.copy, SHOP_TABLES);
  const start = () => follow(`quorate sync --from ${shop.source} --to ${shop.copy} --follow shop`);
  const requests = invoices(() => shop.source);
  const first = start();
  await first.following();
  await requests.more();
  async function expectCopied(): Promise<void> {
    await requests.more();
    await requests.stop();
    await expectEqual(shop.source, shop.copy);
    expect(requests.failed).toEqual([]);
  }
  return { shop, start, requests, first, expectCopied };
}

it('a copy follows a source that was restored from a dump', async () => {
  const { shop, start, requests, first, expectCopied } = await copiedShop();
  const dump = await backup(shop.source);
  await requests.more();
  await requests.pause();
  await expectEqual(shop.source, shop.copy);

  await first.stop();
  await sql(shop.source, 'drop publication shop');
  await dump.restore();
  await requests.resume();
  // Mishap: the step is repeated.
  await expect.poll(() => sql(shop.source, restored.sql('pg_drop_replication_slot'))).toHaveLength(1);
  await sql(shop.source, restored.sql('pg_drop_replication_slot'));
  const second = start();
  await second.following();

  await expectCopied();
  expect(second.output()).toContain('COPY_OUTDATED');
});

it('a copy follows a source that has moved to another server', async () => {
  const { shop, start, requests, first, expectCopied } = await copiedShop();
  const [old, fresh] = [shop.source, await (await logicalServer())('fresh')];
  await requests.pause();
  await (await backup(old)).restore(fresh);
  shop.source = fresh;
  await requests.resume();
  await first.stop();
  expect(await start().refusal()).toContain('SOURCE_CHANGED');

  const replace = between(old, shop.copy);
  await expect.poll(async () => (await another.attempt('--end', { replace })).code).toBe(0);
  // Mishap: the copy starts before its tables are empty.
  expect(await start().refusal()).toContain('TARGET_NOT_EMPTY');
  await sql(shop.copy, another.sql('truncate'));
  await start().following();

  await expectCopied();
  expect(await sql(old, 'select from pg_replication_slots')).toEqual([]);
});
