// @tier slow
import {
  createLogTransactions,
  followerSchema,
  followLog,
  LogMachine,
  type RowChange,
} from '@quorate/atomic-commit/ordered-log';
import { errorCode } from '@quorate/runtime';
import { migrate, type SqlDatabase, type SqlTransaction } from '@quorate/sql';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { encodeIntention } from '../../src/core/log-format.js';
import { logCluster, type LogMember, logOfOne } from '../log-cluster.js';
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

/** A log of its own, and a way to write `account`'s balance into it. */
async function ownLog(prefix: string) {
  const { log, machine, close } = await logOfOne();
  onTestFinished(close);
  const transactions = createLogTransactions({ log });
  const put = async (balance: number) =>
    (
      await transactions.transact((tx) => {
        tx.put(`${prefix}2`, balance);
        return Promise.resolve();
      })
    ).index;
  const backup = async () => {
    const copy = new LogMachine();
    await copy.restore(machine.snapshot());
    return copy;
  };
  return { log, machine, put, backup };
}

describe.each(['postgres', 'mysql'] as const)('the position of a follower on %s', (kind) => {
  let count = 0;
  const balance = async () =>
    (await bank[kind].query('select balance from account where id = 2')).rows[0]?.['balance'];
  const follow = (machine: LogMachine, prefix: string, db = bank[kind]) => {
    const told: unknown[] = [];
    const resets: boolean[] = [];
    const follower = followLog({
      machine,
      db,
      prefix,
      timeoutMs: 1000,
      apply: (tx, changes, { reset }) => (resets.push(reset), book(tx, changes)),
      onError: (error) => told.push(errorCode(error.cause)),
    });
    onTestFinished(() => follower.close());
    return { follower, told, resets };
  };
  const faults = ['emptied', 'set back', "a stranger's"].flatMap((fault) => [
    [fault, 'down'],
    [fault, 'running'],
  ]);

  it.each(faults)(
    'refuses a log that is %s (follower %s), and copies it when told to',
    async (fault, moment) => {
      const prefix = `history${count++}/`;
      const [ours, theirs] = await Promise.all([ownLog(prefix), ownLog(prefix)]);
      await ours.put(1);
      const backup = await ours.backup();
      const index = await ours.put(2);
      const machine = await ours.backup();
      let { follower, told, resets } = follow(machine, prefix);
      await follower.reached(index);
      if (moment === 'down') await follower.close();

      for (const value of [5, 6, 7]) await theirs.put(value);
      // Both other logs have passed the follower's position.
      const data = encodeIntention({ reads: [], scans: [], writes: [[`${prefix}2`, '7']] });
      backup.apply([{ index: index + 1, term: 1, timeMs: 0, data }]);
      const other = { emptied: new LogMachine(), 'set back': backup }[fault] ?? theirs.machine;
      await machine.restore(other.snapshot());
      if (moment === 'down') ({ follower, told, resets } = follow(machine, prefix));
      await expect.poll(() => told).toContain(fault === 'emptied' ? 'LOG_BEHIND' : 'LOG_HISTORY_CHANGED');
      expect(follower.health().status).not.toBe('working');
      await expect(follower.reached(1, { signal: AbortSignal.abort() })).rejects.toThrow();
      expect(await balance()).toBe(2);

      await bank[kind].query(`update tx_log_position set log_index = -1 where prefix = '${prefix}'`);
      await expect.poll(() => follower.health().status).toBe('working');
      expect(resets.at(-1)).toBe(true);
      expect(await balance()).toBe(fault === 'emptied' ? 2 : 7);
    },
  );

  it('follows again, without a new commit, when its database was emptied under it', async () => {
    const prefix = `history${count++}/`;
    const { machine, put } = await ownLog(prefix);
    await follow(machine, prefix).follower.reached(await put(3));
    await bank[kind].transaction(async (tx) => {
      for (const table of ['tx_log_position', 'tx_log_history'])
        await tx.query(`delete from ${table} where prefix = '${prefix}'`);
      await tx.query('update account set balance = 0 where id = 2');
    });
    await expect.poll(balance).toBe(3);
  });

  it('keeps a position from before marks, and gains its mark with the next commit', async () => {
    const older = await newBank();
    onTestFinished(() => older.close());
    const db = older[kind];
    await migrate(db, { ...followerSchema, migrations: followerSchema.migrations.slice(0, 1) });
    const { log, machine, put } = await ownLog('old/');
    const session = await log.openSession();
    const { index } = await session.propose(
      encodeIntention({ reads: [], scans: [], writes: [['old/1', '9']] }),
    );
    await db.query(`insert into tx_log_position values ('old/', ${index})`);
    await migrate(db, followerSchema);

    const { follower, resets } = follow(machine, 'old/', db);
    await follower.reached(index);
    expect(resets).toEqual([]);
    const next = await put(4);
    await follower.reached(next);
    expect((await db.query('select balance from account order by id')).rows).toEqual([
      { balance: 500 },
      { balance: 4 },
    ]);
    expect(Number((await db.query('select log_index from tx_log_history')).rows[0]?.['log_index'])).toBe(
      next,
    );
  });
});
