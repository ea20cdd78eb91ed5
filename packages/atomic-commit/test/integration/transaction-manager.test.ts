import {
  atomicCommitEvents,
  createTransactionManager,
  type HeuristicEvent,
  sqlDecisions,
  sqlParticipant,
  type TransactionManager,
  type TransactionManagerOptions,
  type TransactionPoint,
} from '@quorate/atomic-commit';
import { deferred } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { pgDatabase } from '@quorate/sql/pg';
import { isolated } from '@quorate/testing';
import { Pool } from 'pg';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { type Bank, newBank, transfer, uniqueName } from './bank.fixture.js';

let bank: Bank;
let name: string;
let manager: TransactionManager;

beforeAll(async () => {
  bank = await newBank();
});

afterAll(async () => {
  await bank.close();
});

beforeEach(async () => {
  for (const db of [bank.postgres, bank.mysql]) {
    await db.query('update account set balance = case id when 1 then 500 else 0 end');
  }
  name = uniqueName();
  manager = newManager();
});

afterEach(async () => {
  await manager.close();
  expect(await bank.inDoubt(name)).toEqual([]);
});

function newManager(options: Partial<TransactionManagerOptions> = {}): TransactionManager {
  const participants = [bank.orders, bank.stock];
  return createTransactionManager({ name, participants, decisions: sqlDecisions(bank.ledger), ...options });
}

/** Runs `act` when a transaction first passes `point`. */
function at(point: TransactionPoint, participant: string | undefined, act: (id: string) => void): () => void {
  let passed = false;
  return atomicCommitEvents.step.subscribe((step) => {
    if (passed || step.point !== point || step.participant !== participant || !step.id.includes(`/${name}/`))
      return;
    passed = true;
    act(step.id);
  });
}

describe('a transaction over PostgreSQL and MariaDB', () => {
  it('commits at both, and answers what the work returns', async () => {
    const answer = await manager.atomic([bank.orders, bank.stock], async (transactions) => {
      await transfer(transactions, 100);
      return 'moved';
    });
    expect(answer).toBe('moved');
    expect(await bank.balances()).toEqual([400, 600]);
  });

  it('takes effect nowhere when the work throws', async () => {
    const failed = manager.atomic([bank.orders, bank.stock], async (transactions) => {
      await transfer(transactions, 100);
      throw new Error('no money');
    });
    await expect(failed).rejects.toThrow('no money');
    expect(await bank.balances()).toEqual([500, 500]);
  });

  it('takes effect nowhere when a participant cannot prepare', async () => {
    await bank.postgres.query(
      'create table invoice (id int primary key, customer int references account deferrable initially deferred)',
    );
    const failed = manager.atomic([bank.orders, bank.stock], async (transactions) => {
      await transfer(transactions, 100);
      await transactions[0].query('insert into invoice values (1, 77)');
    });
    await expect(failed).rejects.toMatchObject({
      code: 'VOTED_NO',
      participant: 'orders',
      cause: { code: '23503' },
    });
    expect(await bank.balances()).toEqual([500, 500]);
  });

  it.each([0, 1])('votes no after an error that the work caught, at participant %i', async (index) => {
    const failed = manager.atomic([bank.orders, bank.stock], async (transactions) => {
      await transfer(transactions, 100);
      await transactions[index]?.query('insert into account values (1, 1)').catch(() => undefined);
    });
    await expect(failed).rejects.toMatchObject({ code: 'VOTED_NO', cause: { code: 'TRANSACTION_ABORTED' } });
    expect(await bank.balances()).toEqual([500, 500]);
  });

  it('commits after an error that a savepoint undid', async () => {
    await manager.atomic([bank.orders, bank.stock], async (transactions) => {
      await transfer(transactions, 100);
      for (const tx of transactions) {
        const refused = tx.savepoint((inner) => inner.query('insert into account values (1, 1)'));
        await expect(refused).rejects.toThrow();
      }
    });
    expect(await bank.balances()).toEqual([400, 600]);
  });

  it('ends a deadlock across the two databases by its time limit', async () => {
    const [firstHolds, secondHolds] = [deferred(), deferred()];
    const runtime = createVirtualRuntime();
    await using impatient = newManager({ runtime });
    const first = impatient.atomic(
      [bank.orders, bank.stock],
      async ([orders, stock]) => {
        await orders.query('update account set balance = balance - 1 where id = 1');
        firstHolds.resolve();
        await secondHolds.promise;
        await stock.query('update account set balance = balance + 1 where id = 1');
      },
      { timeoutMs: 1500 },
    );
    const second = manager.atomic([bank.orders, bank.stock], async ([orders, stock]) => {
      await stock.query('update account set balance = balance - 1 where id = 1');
      secondHolds.resolve();
      await firstHolds.promise;
      await orders.query('update account set balance = balance + 1 where id = 1');
    });
    const ending = Promise.allSettled([first, second]);
    await Promise.all([firstHolds.promise, secondHolds.promise]);
    await runtime.advance(1500);
    const ends = await ending;
    expect(ends[0]).toMatchObject({ status: 'rejected', reason: { code: 'DEADLINE_EXCEEDED' } });
    expect(ends[1].status).toBe('fulfilled');
    expect(await bank.balances()).toEqual([501, 499]);
  });

  it('refuses a transaction that PostgreSQL cannot prepare, and says why', async () => {
    for (const [statement, advice] of [
      ['create temporary table t (id int)', /ordinary table/],
      ['listen news', /after the commit/],
      ['select pg_advisory_lock(7), pg_advisory_xact_lock(7)', /session locks on another connection/],
    ] as const) {
      const failed = manager.atomic([bank.orders, bank.stock], async (transactions) => {
        await transfer(transactions, 100);
        await transactions[0].query(statement);
      });
      await expect(failed).rejects.toMatchObject({ code: 'VOTED_NO', cause: { code: 'NOT_PREPARABLE' } });
      await expect(failed).rejects.toThrow(advice);
    }
    expect(await bank.balances()).toEqual([500, 500]);
  });

  it('refuses a participant that recovery would not know', async () => {
    const other = sqlParticipant('orders', bank.postgres);
    await expect(manager.atomic([other], () => Promise.resolve())).rejects.toMatchObject({
      code: 'INVALID_OPTION',
    });
  });
});

describe('recovery', () => {
  it('leaves prepared transactions of other coordinators alone', async () => {
    const foreign = `quorate/${name}x/1-0/orders`;
    await bank.postgres.session(async (session) => {
      await session.query('begin');
      await session.query('update account set balance = 0 where id = 2');
      await session.query(`prepare transaction '${foreign}'`);
    });
    expect(await manager.recover()).toEqual({ committed: [], aborted: [], waiting: [], unreachable: [] });
    await bank.postgres.query(`rollback prepared '${foreign}'`);
  });

  it('finds and reports a branch that somebody rolled back by hand after the decision', async () => {
    // Its recovery could report the same branch a second time.
    await manager.close();
    const reports: HeuristicEvent[] = [];
    const leave = atomicCommitEvents.heuristic.subscribe((event) => reports.push(event));
    // The events are synchronous, so the decision is held until the hand has done its work.
    let byHand: Promise<unknown> = Promise.resolve();
    const decisions = sqlDecisions(bank.ledger);
    const decide = decisions.decide.bind(decisions);
    decisions.decide = async (decision, outcome) => {
      const stored = await decide(decision, outcome);
      await byHand;
      return stored;
    };
    const slow = createTransactionManager({
      name,
      participants: [bank.orders, bank.stock],
      decisions,
      onError: (error) => errors.push(error),
    });
    const errors: Error[] = [];
    const stop = at('deciding', undefined, (id) => {
      byHand = bank.postgres.query(`rollback prepared '${id}/orders'`);
    });
    const failed = slow.atomic([bank.orders, bank.stock], (transactions) => transfer(transactions, 100));
    await expect(failed).rejects.toMatchObject({ code: 'HEURISTIC_OUTCOME', participants: ['orders'] });
    expect(reports).toMatchObject([{ participant: 'orders' }]);
    expect(errors).toMatchObject([{ code: 'BACKGROUND_FAILURE', cause: { code: 'HEURISTIC_OUTCOME' } }]);
    expect(await bank.balances()).toEqual([500, 600]);
    stop();
    leave();
    await slow.close();
  });
});

it('reports a branch that its server has lost in a fail-over, and closes the records of the others', async () => {
  const decisions = sqlDecisions(bank.ledger);
  const prefix = `quorate/${name}/`;
  // The first belongs to a server whose transaction numbers have not come that far.
  await decisions.decide({ id: `${prefix}1-0`, receipts: { orders: '99999999999' } }, 'commit');
  await decisions.decide({ id: `${prefix}1-1`, receipts: { stock: '' } }, 'commit');
  const reports: HeuristicEvent[] = [];
  const leave = atomicCommitEvents.heuristic.subscribe((event) => reports.push(event));
  const open = async (): Promise<unknown> => {
    await manager.recover();
    return decisions.unfinished(prefix);
  };
  await expect.poll(open).toEqual([]);
  leave();
  expect(reports).toEqual([{ id: `${prefix}1-0`, participant: 'orders' }]);
});

describe('the last resource', () => {
  const steps = async (work: () => Promise<unknown>): Promise<string[]> => {
    const passed: string[] = [];
    const leave = atomicCommitEvents.step.subscribe(({ id, point, participant = '' }) => {
      if (id.includes(`/${name}/`)) passed.push(`${point} ${participant}`.trim());
    });
    await work().finally(leave);
    return passed;
  };

  it('commits in one phase, and the decision with it', async () => {
    await manager.close();
    const decisions = sqlDecisions(bank.ledger, { lastResource: bank.orders });
    manager = createTransactionManager({ name, participants: [bank.orders, bank.stock], decisions });
    const passed = await steps(() =>
      manager.atomic([bank.orders, bank.stock], (transactions) => transfer(transactions, 100)),
    );
    expect(passed).toEqual([
      'begun',
      'worked',
      'preparing stock',
      'prepared stock',
      'deciding',
      'decided',
      'finishing stock',
      'finished stock',
    ]);
    expect(await bank.balances()).toEqual([400, 600]);
  });

  it('rolls everybody back when it cannot commit', async () => {
    await manager.close();
    const decisions = sqlDecisions(bank.ledger, { lastResource: bank.orders });
    manager = createTransactionManager({ name, participants: [bank.orders, bank.stock], decisions });
    await bank.postgres.query(
      'create table if not exists bill (id int, customer int references account deferrable initially deferred)',
    );
    const failed = manager.atomic([bank.orders, bank.stock], async (transactions) => {
      await transfer(transactions, 100);
      await transactions[0].query('insert into bill values (1, 77)');
    });
    await expect(failed).rejects.toMatchObject({
      code: 'VOTED_NO',
      participant: 'orders',
      cause: { code: '23503' },
    });
    expect(await bank.balances()).toEqual([500, 500]);
  });

  it('is not needed, and neither is a decision, where only one participant has changes', async () => {
    const passed = await steps(() =>
      manager.atomic([bank.orders, bank.stock], async ([orders, stock]) => {
        await orders.query('select * from account');
        await stock.query('update account set balance = 1 where id = 2');
      }),
    );
    expect(passed).toEqual(['begun', 'worked']);
  });
});

it('commits although all other connections of the pool wait for its rows', async () => {
  const pool = new Pool({ connectionString: bank.urls.postgres, max: 2 });
  const orders = sqlParticipant('orders', pgDatabase(pool));
  const participants = [orders, bank.stock] as const;
  const narrow = createTransactionManager({ name, participants, decisions: sqlDecisions(bank.ledger) });
  const moves = Array.from({ length: 8 }, () =>
    narrow.atomic(participants, (transactions) => transfer(transactions, 1)),
  );
  await Promise.all(moves);
  expect(await bank.balances()).toEqual([492, 508]);
  await narrow.close();
  await pool.end();
});

it('works through a transaction pooler', async () => {
  await using pooler = await isolated('pgbouncer', {
    settings: { upstream: bank.urls.postgres, default_pool_size: '20' },
  });
  const url = new URL(pooler.url);
  url.pathname = new URL(bank.urls.postgres).pathname;
  const pool = new Pool({ connectionString: url.href });
  const orders = sqlParticipant('orders', pgDatabase(pool));
  const pooled = createTransactionManager({
    name,
    participants: [orders, bank.stock],
    decisions: sqlDecisions(bank.ledger),
  });
  const moves = Array.from({ length: 10 }, () =>
    pooled.atomic([orders, bank.stock], (transactions) => transfer(transactions, 1)),
  );
  await Promise.all(moves);
  expect(await bank.balances()).toEqual([490, 510]);
  await pooled.close();
  await pool.end();
});
