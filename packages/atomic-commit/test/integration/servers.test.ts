// @tier slow
import { createTransactionManager, type Participant, sqlDecisions } from '@quorate/atomic-commit';
import { logDecisions } from '@quorate/atomic-commit/durable-log';
import { createMemoryLog } from '@quorate/durable-log';
import { errorCode } from '@quorate/runtime';
import type { SqlTransaction } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import { isolated, TWO_PHASE } from '@quorate/testing';
import { Pool } from 'pg';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { type Bank, fillBank, openBank, transfer, uniqueName } from './bank.fixture.js';
import { dying, MOMENTS } from './death.fixture.js';

type Server = Awaited<ReturnType<typeof isolated>>;

let servers: { readonly orders: Server; readonly stock: Server };
let bank: Bank;

beforeAll(async () => {
  const [orders, stock] = await Promise.all([
    isolated('postgres', { settings: TWO_PHASE }),
    isolated('mysql'),
  ]);
  servers = { orders, stock };
  bank = openBank({ postgres: orders.url, mysql: stock.url });
  await fillBank(bank);
});

afterAll(async () => {
  await bank.close();
  await Promise.all([servers.orders.stop(), servers.stock.stop()]);
});

const moments = (['orders', 'stock'] as const).flatMap((victim) =>
  MOMENTS.map((moment) => [victim, moment] as const),
);

it.each(moments)(
  'commits everywhere or nowhere when the server of %s is killed %s',
  async (victim, moment) => {
    const name = uniqueName();
    const participants = (['orders', 'stock'] as const).map((each) =>
      each === victim ? dying(bank[each], () => servers[each].kill(), moment) : bank[each],
    );
    const [orders, stock] = participants as [Participant<SqlTransaction>, Participant<SqlTransaction>];
    const manager = createTransactionManager({
      name,
      participants,
      decisions: logDecisions(createMemoryLog()),
      onError: () => undefined,
    });
    const [before] = await bank.balances();
    const end = await manager
      .atomic([orders, stock], (transactions) => transfer(transactions, 10), { retries: 0 })
      .then(() => 'committed', errorCode);
    await servers[victim].restart();
    // Connections that died with the server may each fail once.
    await expect
      .poll(async () => {
        await manager.recover();
        return bank.inDoubt(name);
      })
      .toEqual([]);
    const [left, right] = await bank.balances();
    expect(left + right).toBe(1000);
    expect(before - left, String(end)).toBe(end === 'committed' ? 10 : 0);
    expect(end).toBe(moment === 'before its vote' ? 'VOTED_NO' : 'committed');
    await manager.close();
  },
);

it('keeps a decision through a crash of a server that loses other commits', async () => {
  const pool = new Pool({ connectionString: servers.orders.url, options: '-c synchronous_commit=off' });
  pool.on('error', () => undefined);
  const id = `quorate/${uniqueName()}/1-0`;
  await sqlDecisions(pgDatabase(pool)).decide({ id, receipts: {} }, 'commit');
  await servers.orders.kill();
  await servers.orders.restart();
  expect(await sqlDecisions(pgDatabase(pool)).find(id)).toBe('commit');
  await pool.end();
});
