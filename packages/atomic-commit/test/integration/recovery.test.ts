// Recovery beside neighbours, other releases, full pools and participants that hang.
import {
  createTransactionManager,
  type Participant,
  sqlDecisions,
  sqlParticipant,
  type TransactionManagerOptions,
} from '@quorate/atomic-commit';
import { main } from '@quorate/atomic-commit/cli';
import { deferred, errorCode } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import type { SqlTransaction } from '@quorate/sql';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { pgDatabase } from '@quorate/sql/pg';
import { createPool } from 'mysql2/promise';
import { Pool } from 'pg';
import { afterAll, beforeAll, beforeEach, expect, it, onTestFinished, vi } from 'vitest';
import { type Bank, newBank, transfer, uniqueName } from './bank.fixture.js';

const plain = { isolation: undefined, signal: new AbortController().signal };
const debit = 'update account set balance = balance - 10 where id = 1';
let bank: Bank;
let name: string;

beforeAll(async () => {
  bank = await newBank();
});

afterAll(() => bank.close());

beforeEach(async () => {
  name = uniqueName();
  for (const db of [bank.postgres, bank.mysql]) await db.query('update account set balance = 500');
});

/** MariaDB ends a session that is silent during its vote two seconds after `abandonedAfterMs`. */
const VOTING = { abandonedAfterMs: 60_000 };

function managerOf(participants: readonly Participant[], options: Partial<TransactionManagerOptions> = {}) {
  const told: unknown[] = [];
  const manager = createTransactionManager({
    name,
    participants,
    decisions: sqlDecisions(bank.ledger),
    abandonedAfterMs: 0,
    recoverEveryMs: 50,
    onError: (error) => told.push(errorCode(error.cause)),
    ...options,
  });
  onTestFinished(() => manager.close({ drainMs: 0 }));
  return Object.assign(manager, { told });
}

/** MariaDB as a participant that goes away after each vote, until `back` is set. */
function unreliableStock() {
  const away = () => Promise.reject(new Error('away'));
  const stock: Participant<SqlTransaction> & { back: boolean } = {
    name: 'stock',
    back: false,
    inDoubt: (prefix) => (stock.back ? bank.stock.inDoubt(prefix) : away()),
    finish: (id, outcome) => bank.stock.finish(id, outcome),
    begin: async (id, options) => Object.assign(await bank.stock.begin(id, options), { finish: away }),
  };
  return stock;
}

/** Commits a transfer at PostgreSQL, and leaves it prepared at MariaDB. */
async function halfCommitted() {
  const stock = unreliableStock();
  const coordinator = managerOf([bank.orders, stock], VOTING);
  await coordinator.atomic([bank.orders, stock], (both) => transfer(both, 10));
  expect(await bank.balances()).toEqual([490, 500]);
  return { stock, coordinator };
}

it('leaves the branch of another deployment on the same server alone, and says so once', async () => {
  await (await halfCommitted()).coordinator.close();
  const other = await newBank();
  onTestFinished(() => other.close());
  const neighbour = managerOf([other.orders, other.stock], { decisions: sqlDecisions(other.ledger) });
  for (let round = 0; round < 2; round++)
    expect(await neighbour.recover()).toMatchObject({ aborted: [], foreign: [{ participant: 'stock' }] });
  expect(neighbour.told).toEqual(['FOREIGN_BRANCH']);
  const lines: string[] = [];
  const print = (line: string) => void lines.push(line);
  await main(
    ['resolve', '--databases', other.urls.mysql, '--decisions', other.urls.postgres, '--name', name],
    { out: print, error: print },
  );
  expect(lines.join()).toContain('left alone');

  managerOf([bank.orders, bank.stock]);
  await expect.poll(() => bank.balances()).toEqual([490, 510]);
  await expect.poll(() => neighbour.health().status).toBe('working');
});

it('finishes its own commit although the log has lost it', async () => {
  const { stock } = await halfCommitted();
  await bank.ledger.query('delete from tx_decision');
  stock.back = true;
  await expect.poll(() => bank.balances()).toEqual([490, 510]);
});

it('keeps a decision that names a participant which this process does not know', async () => {
  await (await halfCommitted()).coordinator.close();
  const older = managerOf([bank.orders]);
  for (let round = 0; round < 2; round++) await older.recover();
  await older.close();
  const decisions = sqlDecisions(bank.ledger);
  await decisions.prune({ olderThanMs: 0 });
  expect(await decisions.unfinished(`quorate/${name}/`)).toHaveLength(1);
  managerOf([bank.orders, bank.stock]);
  await expect.poll(() => decisions.unfinished(`quorate/${name}/`)).toEqual([]);
  expect(await bank.balances()).toEqual([490, 510]);
});

it('writes one epoch for the transactions of a second, and completes it at its close', async () => {
  const manager = managerOf([bank.orders, bank.stock], { ...VOTING, runtime: createVirtualRuntime() });
  const move = () =>
    manager.atomic([bank.orders, bank.stock], (both, { id }) => transfer(both, 1).then(() => id));
  const ids = [await move(), await move(), await move()];
  await manager.close();
  expect(await manager.outcome(ids[0] ?? '')).toBe('commit');
  const { rows } = await bank.ledger.query(
    `select split_part(id, '/', 1) as kind, count(*)::int, count(completed_at)::int as completed from tx_decision ` +
      `where id like '%/${name}/%' group by 1 order by 2`,
  );
  expect(rows).toEqual([
    { kind: 'quorate-epoch', count: 1, completed: 1 },
    { kind: 'quorate', count: 3, completed: 3 },
  ]);
});

async function leftPrepared(): Promise<string> {
  const id = `quorate/${name}/1-0`;
  const branch = await bank.orders.begin(id, plain);
  await branch.tx.query(debit);
  await branch.prepare();
  branch.leave();
  return id;
}

it('recovers at healthy participants, keeps its time limits and closes while another one hangs', async () => {
  const never = () => new Promise<never>(() => undefined);
  const hanging: Participant = { name: 'hanging', begin: never, inDoubt: never, finish: never };
  // Recovery must not end the branch before the server has answered its vote.
  const orders = sqlParticipant('orders', bank.postgres);
  const listing = vi.spyOn(orders, 'inDoubt').mockResolvedValue([]);
  const manager = managerOf([hanging, orders], { storeTimeoutMs: 3_600_000 });
  await leftPrepared();
  listing.mockRestore();
  await expect.poll(() => bank.inDoubt(name)).toEqual([]);
  await expect(manager.atomic([orders, hanging], never, { timeoutMs: 100 })).rejects.toMatchObject({
    code: 'DEADLINE_EXCEEDED',
  });
  const running = manager.atomic([orders], never, { timeoutMs: 3_600_000 }).catch(errorCode);
  await manager.close({ drainMs: 10 });
  expect(await running).toBe('MANAGER_CLOSED');
  expect(manager.health().status).toBe('stalled');
});

it('gets the next free connection, ahead of the branches that wait for the pool', async () => {
  const pool = new Pool({ connectionString: bank.urls.postgres, max: 1 });
  onTestFinished(() => pool.end());
  const orders = sqlParticipant('orders', pgDatabase(pool));
  const id = await leftPrepared();
  const first = await orders.begin(`${id}a`, plain);
  // Each of these would keep the only connection until the prepared branch has ended.
  const queued = ['b', 'c', 'd'].map(async (suffix) => {
    const branch = await orders.begin(id + suffix, plain);
    await branch.tx.query(debit);
    await branch.commitAlone();
  });
  const recovering = orders.finish(id, 'abort');
  await first.finish('abort');
  expect(await recovering).toBe('done');
  await Promise.all(queued);
  expect(await bank.balances()).toEqual([470, 500]);
});

it('needs no connection of the branches where it has a pool of its own', async () => {
  const pool = new Pool({ connectionString: bank.urls.postgres, max: 1 });
  onTestFinished(() => pool.end());
  const orders = sqlParticipant('orders', pgDatabase(pool), { recovery: bank.ledger });
  const blocked = await orders.begin(`${await leftPrepared()}a`, plain);
  managerOf([orders]);
  await blocked.tx.query(debit);
  await blocked.commitAlone();
  expect(await bank.balances()).toEqual([490, 500]);
});

it('frees the rows of a coordinator that froze with the decision in its last resource', async () => {
  const decisions = sqlDecisions(bank.ledger, { lastResource: bank.orders });
  const last = decisions.lastResource ?? expect.unreachable();
  const decide = last.decide.bind(last);
  const [frozen, thaw] = [deferred(), deferred()];
  last.decide = (...given) => decide(...given).finally(() => (frozen.resolve(), thaw.promise));
  // None of its timers fires, and its connections stay open.
  const coordinator = managerOf([bank.orders, bank.stock], {
    ...VOTING,
    decisions,
    runtime: createVirtualRuntime(),
  });
  const end = coordinator
    .atomic([bank.orders, bank.stock], (both) => transfer(both, 10), { timeoutMs: 2000 })
    .catch(errorCode);
  await frozen.promise;
  managerOf([bank.orders, bank.stock]);
  await expect.poll(() => bank.inDoubt(name)).toEqual([]);
  thaw.resolve();
  expect(await end).toBe('VOTED_NO');
  expect(await bank.balances()).toEqual([500, 500]);
});

it('gives a connection back with the time limits that it had', async () => {
  const pools = [
    new Pool({ connectionString: bank.urls.postgres, max: 1 }),
    createPool({ uri: bank.urls.mysql, connectionLimit: 1 }),
  ] as const;
  onTestFinished(async () => {
    await Promise.all(pools.map((pool) => pool.end()));
  });
  const [postgres, mysql] = [pgDatabase(pools[0]), mysqlDatabase(pools[1])];
  await postgres.query(`set idle_in_transaction_session_timeout = '1h'`);
  await mysql.query('set session wait_timeout = 4321');
  const both = [sqlParticipant('orders', postgres), sqlParticipant('stock', mysql)] as const;
  await managerOf(both, { abandonedAfterMs: 5000 }).atomic(both, (transactions) => transfer(transactions, 1));
  expect(
    Object.values((await postgres.query('show idle_in_transaction_session_timeout')).rows[0] ?? {}),
  ).toEqual(['1h']);
  expect(Number((await mysql.query('select @@wait_timeout as seconds')).rows[0]?.['seconds'])).toBe(4321);
});
