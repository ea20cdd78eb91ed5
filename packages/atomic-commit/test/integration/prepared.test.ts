// Places where the databases treat prepared transactions differently than one would guess.
import { createTransactionManager, sqlDecisions, sqlParticipant } from '@quorate/atomic-commit';
import { main } from '@quorate/atomic-commit/cli';
import { remoteParticipant, serveParticipant } from '@quorate/atomic-commit/transport';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import type { SqlTransaction } from '@quorate/sql';
import { createMemoryNetwork, createTransport } from '@quorate/transport';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { type Bank, newBank, transfer, uniqueName } from './bank.fixture.js';

const plain = { isolation: undefined, signal: new AbortController().signal };
const add = (tx: SqlTransaction, amount: number) =>
  tx.query(`update account set balance = balance + ${String(amount)} where id = 1`);
let bank: Bank;
let name: string;
let id: string;

beforeEach(async () => {
  bank = await newBank();
  name = uniqueName();
  id = `quorate/${name}/1-0`;
});

afterEach(() => bank.close());

const managerOf = (coordinator: string, participants = [bank.orders, bank.stock]) =>
  createTransactionManager({ name: coordinator, participants, decisions: sqlDecisions(bank.ledger) });

it('commits under the longest names, and refuses longer ones and those that are not ASCII', async () => {
  const both = [
    sqlParticipant('o'.repeat(64), bank.postgres),
    sqlParticipant('s'.repeat(64), bank.mysql),
  ] as const;
  await using manager = managerOf(name.padEnd(24, 'x'), [...both]);
  await manager.atomic(both, (transactions) => transfer(transactions, 1));
  expect(await bank.balances()).toEqual([499, 501]);
  expect(() => managerOf(name.padEnd(25, 'x'))).toThrow('up to 23 more');
  for (const wrong of ['s'.repeat(65), 'bücher'])
    expect(() => sqlParticipant(wrong, bank.mysql)).toThrow('up to 63 more');
});

it('counts sessions that wait for an advisory lock of a prepared transaction', async () => {
  const branch = await bank.orders.begin(id, plain);
  await branch.tx.query('select pg_advisory_xact_lock(7)');
  await branch.prepare();
  const blocked = bank.postgres.query('select pg_advisory_xact_lock(7)');
  const listed = async (): Promise<string | undefined> => {
    const lines: string[] = [];
    const print = (line: string): number => lines.push(line);
    await main(['in-doubt', '--databases', bank.urls.postgres], { out: print, error: print });
    return lines
      .join('\n')
      .split('\n')
      .find((line) => line.includes(id));
  };
  try {
    await expect.poll(listed, { timeout: 20_000 }).toContain('blocks 1 sessions');
  } finally {
    await branch.finish('abort');
    await blocked;
  }
});

it('ends the wait for a row of a prepared transaction by its time limit', async () => {
  const branch = await bank.orders.begin(id, plain);
  await add(branch.tx, 5);
  await branch.prepare();
  await using manager = managerOf(uniqueName());
  const waiting = manager.atomic([bank.orders, bank.stock], (both) => transfer(both, 1), { timeoutMs: 300 });
  await expect(waiting.finally(() => branch.finish('abort'))).rejects.toThrow(/DEADLINE/);
  expect(await bank.balances()).toEqual([500, 500]);
});

it('takes no alarm from an XA branch that only read, and never lends out a connection that voted', async () => {
  const branch = await bank.stock.begin(id, plain);
  const connection = 'select connection_id() as id from account where id = 1';
  const { rows } = await branch.tx.query(connection);
  await branch.prepare();
  branch.leave();
  expect((await bank.mysql.query(connection)).rows).not.toEqual(rows);
  await expect.poll(() => bank.stock.finish(id, 'commit'), { timeout: 20_000 }).toBe('done');
  expect(await bank.inDoubt(name)).toEqual([]);
});

it.each(['orders', 'stock'] as const)(
  'a service that is asked again after its vote keeps it, however long the decision takes: %s',
  async (side) => {
    const runtime = createVirtualRuntime();
    const network = createMemoryNetwork();
    await using here = createTransport(network.link('here'));
    await using there = createTransport(network.link('there'), { runtime });
    serveParticipant(there, { participant: bank[side], operations: { add } });
    await Promise.all([here.start(), there.start()]);
    const remote = remoteParticipant<{ add: typeof add }>(here, { name: side, node: 'there' });

    const branch = await remote.begin(id, plain);
    await branch.tx.call('add', 5);
    const receipt = await branch.prepare();
    expect(await branch.prepare()).toBe(receipt);
    await expect(branch.tx.call('add', 5)).rejects.toThrow('BRANCH_VOTED');
    await expect(branch.commitAlone()).rejects.toThrow('BRANCH_VOTED');
    await expect(remote.begin(id, plain)).rejects.toThrow('BRANCH_EXISTS');
    await runtime.advance(3_600_000);
    expect(await branch.finish('commit')).toBe('done');
    expect(await bank.balances()).toEqual(side === 'orders' ? [505, 500] : [500, 505]);
  },
);
