import {
  atomicCommitEvents,
  createTransactionManager,
  sqlDecisions,
  sqlParticipant,
  type TransactionManager,
} from '@quorate/atomic-commit';
import { deferred } from '@quorate/runtime';
import type { IsolationLevel, SqlDatabase, SqlTransaction } from '@quorate/sql';
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { type Bank, newBank, openBank, transfer, uniqueName } from './bank.fixture.js';

let bank: Bank;
let elsewhere: Bank;
let manager: TransactionManager;

beforeAll(async () => {
  bank = await newBank();
  elsewhere = openBank(bank.urls);
  const participants = [bank.orders, bank.stock];
  manager = createTransactionManager({
    name: uniqueName(),
    participants,
    decisions: sqlDecisions(bank.ledger),
  });
});

afterAll(async () => {
  await manager.close();
  await elsewhere.close();
  await bank.close();
});

beforeEach(async () => {
  for (const db of [bank.postgres, bank.mysql])
    await db.query('update account set balance = case id when 1 then 500 else 0 end');
});

const balance = async (tx: SqlTransaction, lock = ''): Promise<number> => {
  const { rows } = await tx.query(`select balance from account where id = 1 ${lock}`);
  return Number(rows[0]?.['balance']);
};
const both = (
  work: (transactions: readonly [SqlTransaction, SqlTransaction]) => Promise<void>,
): Promise<void> => manager.atomic([bank.orders, bank.stock], work);

describe('isolation across databases in two-phase commit', () => {
  it('forbids dirty reads, also of prepared changes', async () => {
    const seen: (readonly number[])[] = [];
    const looks: Promise<void>[] = [];
    const leave = atomicCommitEvents.step.subscribe(({ point }) => {
      if (point === 'worked' || point === 'preparing')
        looks.push(elsewhere.balances().then((pair) => void seen.push(pair)));
    });
    await both(async (transactions) => {
      await transfer(transactions, 100);
      seen.push(await elsewhere.balances());
    });
    leave();
    await Promise.all(looks);
    expect(seen[0]).toEqual([500, 500]);
    expect(await bank.balances()).toEqual([400, 600]);
  });

  it('reads its own writes at every participant', async () => {
    await both(async (transactions) => {
      await transfer(transactions, 100);
      expect(await Promise.all(transactions.map((tx) => balance(tx)))).toEqual([400, 600]);
    });
  });

  it('allows a reader who does not lock to see one participant committed and the other not yet', async () => {
    const committed = deferred();
    const go = deferred();
    const slow = { ...bank.stock, name: 'slow' };
    const late = sqlParticipant('slow', bank.mysql);
    const participant = {
      ...slow,
      inDoubt: late.inDoubt.bind(late),
      finish: late.finish.bind(late),
      begin: async (...args: Parameters<typeof late.begin>) => {
        const branch = await late.begin(...args);
        const finish = branch.finish.bind(branch);
        branch.finish = async (outcome) => {
          committed.resolve();
          await go.promise;
          return finish(outcome);
        };
        return branch;
      },
    };
    const participants = [bank.orders, participant] as const;
    const other = createTransactionManager({
      name: uniqueName(),
      participants,
      decisions: sqlDecisions(bank.ledger),
    });
    const moving = other.atomic(participants, (transactions) => transfer(transactions, 100));
    await committed.promise;
    await expect.poll(() => elsewhere.balances()).toEqual([400, 500]);
    // A reader that locks waits until both have committed.
    const locked = both(async ([orders, stock]) => {
      expect([await balance(orders, 'for update'), await balance(stock, 'for update')]).toEqual([400, 600]);
    });
    go.resolve();
    await Promise.all([moving, locked]);
    await other.close();
  });

  it('allows non-repeatable reads, unless the rows are locked', async () => {
    await both(async ([orders]) => {
      const first = await balance(orders);
      await elsewhere.postgres.query('update account set balance = balance + 1 where id = 1');
      expect(await balance(orders)).toBe(first + 1);
    });
    let changing: Promise<unknown> = Promise.resolve();
    await both(async ([orders]) => {
      const first = await balance(orders, 'for share');
      changing = elsewhere.postgres.query('update account set balance = balance + 1 where id = 1');
      expect(await balance(orders)).toBe(first);
    });
    await changing;
  });

  it('allows phantoms, unless it reads a snapshot or locks the range', async () => {
    const count = async (tx: SqlTransaction, lock = ''): Promise<number> =>
      (await tx.query(`select id from account where balance >= 0 ${lock}`)).rows.length;
    let id = 100;
    const insert = (db: SqlDatabase): Promise<unknown> =>
      db.query(`insert into account values (${String(id++)}, 0)`);
    const twice = async (isolation: IsolationLevel): Promise<readonly number[]> =>
      manager.atomic(
        [bank.orders, bank.stock],
        async (transactions) => {
          const before = await Promise.all(transactions.map((tx) => count(tx)));
          await Promise.all([insert(elsewhere.postgres), insert(elsewhere.mysql)]);
          const after = await Promise.all(transactions.map((tx) => count(tx)));
          return after.map((rows, at) => rows - (before[at] ?? 0));
        },
        { isolation },
      );
    expect(await twice('read committed')).toEqual([1, 1]);
    expect(await twice('repeatable read')).toEqual([0, 0]);
    // MariaDB and MySQL also lock the gaps between the rows, so that the new row waits.
    let inserting: Promise<unknown> = Promise.resolve();
    await manager.atomic(
      [bank.stock],
      async ([stock]) => {
        const before = await count(stock, 'for update');
        inserting = insert(elsewhere.mysql);
        expect(await count(stock, 'for update')).toBe(before);
      },
      { isolation: 'repeatable read' },
    );
    await inserting;
  });

  it('allows write skew across two databases, unless the rows are locked', async () => {
    // Each may empty one account as long as the other one has money.
    const skew = async (lock: string, timeoutMs: number): Promise<number> => {
      const read = [deferred(), deferred()] as const;
      const empty = (mine: 0 | 1, theirs: 0 | 1): Promise<void> =>
        manager.atomic(
          [bank.orders, bank.stock],
          async (transactions) => {
            const rest = await balance(transactions[theirs], lock);
            read[mine].resolve();
            await read[theirs].promise;
            if (rest > 0) await transactions[mine].query('update account set balance = 0 where id = 1');
          },
          { timeoutMs },
        );
      await Promise.allSettled([empty(0, 1), empty(1, 0)]);
      const [left, right] = await bank.balances();
      return left + right;
    };
    expect(await skew('', 60_000)).toBe(0);
    for (const db of [bank.postgres, bank.mysql])
      await db.query('update account set balance = 500 where id = 1');
    // With locks they wait for each other, until the time of one is over.
    expect(await skew('for update', 1000)).toBeGreaterThan(0);
  });

  it('refuses serializable by name where a participant does not lock what it reads', async () => {
    const refused = manager.atomic([bank.orders, bank.stock], () => Promise.resolve(), {
      isolation: 'serializable',
    });
    await expect(refused).rejects.toMatchObject({ code: 'ISOLATION_UNSUPPORTED', participant: 'orders' });
    // One participant alone keeps its own promise.
    await manager.atomic([bank.orders], () => Promise.resolve(), { isolation: 'serializable' });
  });
});
