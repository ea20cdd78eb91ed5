import {
  createLogTransactions,
  followerSchema,
  followLog,
  type RowChange,
} from '@quorate/atomic-commit/ordered-log';
import { migrate, type SqlDatabase, type SqlTransaction } from '@quorate/sql';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { logCluster, type LogMember } from '../log-cluster.js';
import { type Bank, newBank } from './bank.fixture.js';

let bank: Bank;
let members: readonly LogMember[];

beforeAll(async () => {
  bank = await newBank();
  for (const db of [bank.postgres, bank.mysql]) await migrate(db, followerSchema);
  members = await logCluster(['a']);
});

afterAll(async () => {
  await Promise.all(members.map((member) => member.close()));
  await bank.close();
});

/** Balances of accounts, by their id. */
async function book(tx: SqlTransaction, changes: readonly RowChange[]): Promise<void> {
  for (const { key, value } of changes) {
    await tx.query(`update account set balance = ${String(Number(value))} where id = ${String(Number(key))}`);
  }
}

it('brings transactions to both databases, whole and in order, also after it was away', async () => {
  const [member] = members;
  if (member === undefined) throw new Error('no member');
  const { log, machine } = member;
  const transactions = createLogTransactions({ log });
  const follow = (prefix: string, db: SqlDatabase) => followLog({ machine, db, prefix, apply: book });
  const move = (amount: number): Promise<{ readonly index: number }> =>
    transactions.transact(async (tx) => {
      tx.put('left/1', Number((await tx.get('left/1')) ?? 500) - amount);
      tx.put('right/1', Number((await tx.get('right/1')) ?? 500) + amount);
    });

  let followers = [follow('left/', bank.postgres), follow('right/', bank.mysql)];
  const { index } = await move(100);
  await Promise.all(followers.map((follower) => follower.reached(index)));
  expect(await bank.balances()).toEqual([400, 600]);
  await Promise.all(followers.map((follower) => follower.close()));

  await move(50);
  const last = await move(25);
  expect(await bank.balances()).toEqual([400, 600]);
  // Two processes follow for the same database, and take turns.
  followers = [follow('left/', bank.postgres), follow('left/', bank.postgres), follow('right/', bank.mysql)];
  await Promise.all(followers.map((follower) => follower.reached(last.index)));
  expect(await bank.balances()).toEqual([325, 675]);
  await Promise.all(followers.map((follower) => follower.close()));
  await transactions.close();
});

it('ends the wait for a position when it closes', async () => {
  const [member] = members;
  if (member === undefined) throw new Error('no member');
  const follower = followLog({ machine: member.machine, db: bank.postgres, prefix: 'none/', apply: book });
  const waiting = follower.reached(1_000).catch((error: unknown) => error);
  await follower.close();
  expect(await waiting).toMatchObject({ code: 'FOLLOWER_CLOSED' });
  await expect(follower.reached(1_000)).rejects.toMatchObject({ code: 'FOLLOWER_CLOSED' });
});
