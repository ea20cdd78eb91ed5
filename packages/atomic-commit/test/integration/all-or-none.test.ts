// @tier slow
// Ordinary things that a work does, or that its database has, and that must not tear a transaction.
import {
  createTransactionManager,
  type Participant,
  sqlDecisions,
  sqlParticipant,
  type TransactionManagerOptions,
} from '@quorate/atomic-commit';
import { remoteParticipant, serveParticipant } from '@quorate/atomic-commit/transport';
import { deferred, errorCode } from '@quorate/runtime';
import { type SqlTransaction, UnknownOutcomeError } from '@quorate/sql';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { pgDatabase } from '@quorate/sql/pg';
import { withLogin } from '@quorate/testing';
import { createMemoryNetwork, createTransport } from '@quorate/transport';
import { createPool } from 'mysql2/promise';
import { Client, Pool } from 'pg';
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { type Bank, newBank, transfer, uniqueName } from './bank.fixture.js';

const plain = { isolation: undefined, signal: new AbortController().signal };
let bank: Bank;
let name: string;

beforeAll(async () => {
  bank = await newBank();
});

afterAll(() => bank.close());

beforeEach(async () => {
  name = uniqueName();
  for (const db of [bank.postgres, bank.mysql])
    await db.query('update account set balance = case id when 1 then 500 else 0 end');
});

function managerOf(participants: readonly Participant[], options: Partial<TransactionManagerOptions> = {}) {
  const manager = createTransactionManager({
    name,
    participants,
    decisions: sqlDecisions(bank.ledger),
    ...options,
  });
  onTestFinished(() => manager.close());
  return manager;
}

const as = (url: string, user: string) => withLogin(url, user, user);

it('refuses a statement after the commit, and does not say that nothing took effect', async () => {
  const sides = [bank.orders, bank.stock] as const;
  const branches = await managerOf(sides).atomic(sides, async (both) => {
    for (const tx of both) await tx.query('update account set balance = 1 where id = 1');
    return both;
  });
  for (const tx of branches)
    await expect(tx.query('update account set balance = 2')).rejects.toMatchObject({
      code: 'TRANSACTION_ENDED',
    });
  expect(await bank.balances()).toEqual([1, 1]);
});

describe('roles of PostgreSQL', () => {
  async function login(user: string) {
    await bank.postgres.query(
      `create role ${user} login password '${user}'; grant all on account to ${user}`,
    );
    const pool = new Pool({ connectionString: as(bank.urls.postgres, user), max: 2 });
    onTestFinished(() => pool.end());
    const roles = async () =>
      (await Promise.all([1, 2].map(() => pool.query('select current_user')))).map(
        ({ rows }) => rows[0].current_user,
      );
    return { orders: sqlParticipant('orders', pgDatabase(pool)), roles };
  }

  it.each(['set local role', 'set role'])(
    'commits after "%s", and runs deferred triggers under that role',
    async (set) => {
      const { orders, roles } = await login(name);
      await bank.postgres.query(`
      create role ${name}_tenant; grant ${name}_tenant to ${name};
      create table ${name} (who text); grant all on account, ${name} to ${name}_tenant;
      create function ${name}() returns trigger language plpgsql as 'begin update ${name} set who = current_user; return null; end';
      create constraint trigger late after insert on ${name} initially deferred for each row execute function ${name}()`);
      await managerOf([orders, bank.stock]).atomic([orders, bank.stock], async (both) => {
        await both[0].query(`${set} ${name}_tenant; insert into ${name} values ('')`);
        await transfer(both, 10);
      });
      expect(await bank.balances()).toEqual([490, 510]);
      expect((await bank.postgres.query(`select who from ${name}`)).rows).toEqual([
        { who: `${name}_tenant` },
      ]);
      expect(await roles()).toEqual([name, name]);
    },
  );

  it('ends the branch of a rotated login once the grant that the error names is given', async () => {
    const [before, after] = [await login(`${name}_a`), await login(`${name}_b`)];
    const id = `quorate/${name}/1-0`;
    const branch = await before.orders.begin(id, plain);
    await branch.tx.query('update account set balance = 1 where id = 1');
    await branch.prepare();
    branch.leave();
    const refusal = (await after.orders.finish(id, 'commit').catch((error: unknown) => error)) as Error;
    expect(refusal).toMatchObject({ code: 'RECOVERY_DENIED' });
    await bank.postgres.query(refusal.message.split('run: ')[1] ?? '');
    expect(await after.orders.finish(id, 'commit')).toBe('done');
    expect(await bank.balances()).toEqual([1, 500]);
    expect(await after.roles()).toEqual([`${name}_b`, `${name}_b`]);
  });
});

it('prepares nothing as a user of MySQL who could not recover it, and names the grant', async () => {
  const database = new URL(bank.urls.mysql).pathname.slice(1);
  const accounts = ['%', 'localhost'].map((host) => `'${name}'@'${host}'`);
  for (const account of accounts) {
    await bank.mysql.query(`create user ${account} identified by '${name}'`);
    await bank.mysql.query(`grant all on ${database}.* to ${account}`);
  }
  const pool = createPool({ uri: as(bank.urls.mysql, name) });
  onTestFinished(() => pool.end());
  const stock = sqlParticipant('stock', mysqlDatabase(pool));
  const manager = managerOf([bank.orders, stock], { onError: () => undefined });
  const move = () => manager.atomic([bank.orders, stock], (both) => transfer(both, 10));
  const { rows } = await bank.mysql.query<{ version: string }>('select version() as version');
  // MariaDB asks for no privilege.
  if (rows[0]?.version.includes('MariaDB') === false) {
    const refusal = (await move().catch((error: unknown) => error)) as Error & { cause: Error };
    expect(refusal).toMatchObject({ code: 'VOTED_NO', cause: { code: 'RECOVERY_DENIED' } });
    await manager.atomic([stock], ([alone]) => alone.query('update account set balance = 1 where id = 2'));
    await bank.mysql.query(refusal.cause.message.split('run: ')[1] ?? '');
  }
  await move();
  expect(await bank.balances()).toEqual([490, 510]);
});

describe.each([
  ['PostgreSQL', 0],
  ['XA', 1],
] as const)('statements about the transaction on %s', (_, side) => {
  const atomic = (work: (tx: SqlTransaction) => Promise<unknown>) =>
    managerOf([bank.orders, bank.stock]).atomic([bank.orders, bank.stock], async (both) => {
      await transfer(both, 10);
      await work(both[side]);
    });

  it.each([
    'COMMIT',
    '/* done */ commit work;',
    'select 1; commit',
    'rollback',
    'BEGIN',
    ...(side === 0
      ? ['end', 'commit and chain', `prepare transaction 'mine'`]
      : ['start transaction', `xa end 'a'`]),
  ])('refuses %s, and commits nothing although the work goes on', async (text) => {
    const failed = atomic((tx) =>
      expect(tx.query(text)).rejects.toMatchObject({ code: 'TRANSACTION_CONTROL' }),
    );
    await expect(failed).rejects.toMatchObject({ code: 'VOTED_NO', cause: { code: 'TRANSACTION_CONTROL' } });
    expect(await bank.balances()).toEqual([500, 500]);
  });

  it.each([
    ['SAVEPOINT Mine', 'ROLLBACK TO SAVEPOINT mine;'],
    ['savepoint mine', '-- undo\nrollback work to MINE'],
    side === 0
      ? ['savepoint "My point"', 'rollback to "My point"']
      : ['savepoint `My point`', 'rollback to `my point`'],
  ])('commits after an error between %j and %j', async (set, undo) => {
    await atomic(async (tx) => {
      await tx.query(set);
      await expect(tx.query('insert into account values (1, 0)')).rejects.toThrow();
      await tx.query(undo);
      await tx.query(`select case when true then '; commit' end as text`);
    });
    expect(await bank.balances()).toEqual([490, 510]);
  });

  it('commits no half of a savepoint that the work did not wait for', async () => {
    const failed = atomic((tx) => new Promise((inside) => void tx.savepoint(() => new Promise(inside))));
    await expect(failed).rejects.toMatchObject({ code: 'VOTED_NO', cause: { code: 'SAVEPOINT_BUSY' } });
    expect(await bank.balances()).toEqual([500, 500]);
  });
});

describe('a branch without a transaction id', () => {
  it('notifies only once the others have committed', async () => {
    const listener = new Client({ connectionString: bank.urls.postgres });
    await listener.connect();
    onTestFinished(() => listener.end());
    const heard: unknown[] = [];
    listener.on('notification', ({ payload }) => heard.push(payload));
    await listener.query('listen paid');
    const bell = sqlParticipant('bell', bank.postgres);
    const manager = managerOf([bell, bank.orders, bank.stock]);
    for (const writers of [[bank.stock], [bank.orders, bank.stock]]) {
      for (const fails of [true, false]) {
        const run = manager.atomic([bell, ...writers], async ([ringing, ...others]) => {
          await ringing.query(`select pg_notify('paid', $1)`, [`${writers.length} ${fails}`]);
          for (const tx of others) await tx.query('update account set balance = 1 where id = 2');
          if (fails)
            await others
              .at(-1)
              ?.query('insert into account values (1, 0)')
              .catch(() => undefined);
        });
        expect(
          await run.then(
            () => false,
            () => true,
          ),
        ).toBe(fails);
      }
    }
    await expect.poll(() => heard).toContain('2 false');
    expect(heard).toEqual(['1 false', '2 false']);
  });

  it('counts as a writer if it wrote to a foreign table, and may read one', async () => {
    const { hostname, port, pathname, username, password } = new URL(bank.urls.postgres);
    await bank.postgres.query(`
      create extension postgres_fdw;
      create server far foreign data wrapper postgres_fdw options (host '${hostname}', port '${port}', dbname '${pathname.slice(1)}');
      create user mapping for current_user server far options (user '${username}', password '${password}');
      create foreign table far (id int, balance int) server far options (table_name 'account')`);
    // Its sessions keep a connection to the foreign server, and end with the test.
    const pool = new Pool({ connectionString: bank.urls.postgres });
    onTestFinished(() => pool.end());
    const orders = sqlParticipant('orders', pgDatabase(pool));
    const manager = managerOf([orders, bank.stock]);
    const beside = (text: string) =>
      manager.atomic([orders, bank.stock], async ([near, stock]) => {
        await near.query(text);
        await stock.query('update account set balance = balance + 10 where id = 1');
      });
    await expect(beside('update far set balance = 490 where id = 1 returning id')).rejects.toMatchObject({
      cause: { code: 'NOT_PREPARABLE' },
    });
    expect(await bank.balances()).toEqual([500, 500]);
    await beside('select * from far');
    expect(await bank.balances()).toEqual([500, 510]);
  });
});

describe('a participant in another service', () => {
  const add = (tx: SqlTransaction, amount: number) =>
    tx.query(`update account set balance = balance + ${amount} where id = 1`);
  const operations = {
    add: (tx: SqlTransaction, amount: number) => add(tx, amount).then(() => undefined),
    half: (tx: SqlTransaction) => add(tx, 100).then(() => Promise.reject(new Error('sold out'))),
    bigint: (tx: SqlTransaction) => add(tx, 100).then(() => 1n),
  };

  async function served(participant: Participant<SqlTransaction>, timeoutMs = 60_000) {
    const network = createMemoryNetwork();
    const [here, there] = [createTransport(network.link('here')), createTransport(network.link('there'))];
    const service = serveParticipant(there, { participant, operations });
    await Promise.all([here.start(), there.start()]);
    onTestFinished(async () => {
      await service.close();
      await Promise.all([here.close(), there.close()]);
    });
    return remoteParticipant<typeof operations>(here, { name: participant.name, node: 'there', timeoutMs });
  }

  /** The participant with some methods of its branches replaced. */
  const changed = (
    participant: Participant<SqlTransaction>,
    change: (branch: Awaited<ReturnType<typeof participant.begin>>) => object,
  ) =>
    ({
      name: participant.name,
      inDoubt: (prefix) => participant.inDoubt(prefix),
      finish: (id, outcome) => participant.finish(id, outcome),
      async begin(id, options) {
        const branch = await participant.begin(id, options);
        const changes = change(branch) as Record<PropertyKey, unknown>;
        const own = (key: PropertyKey) => Reflect.get(branch, key) as unknown;
        return new Proxy(branch, {
          get: (_, key) =>
            changes[key] ??
            (typeof own(key) === 'function' ? (own(key) as () => unknown).bind(branch) : own(key)),
        });
      },
    }) satisfies Participant<SqlTransaction>;

  it.each(['orders', 'stock'] as const)(
    'undoes a failed operation as a whole, and no other: %s',
    async (side) => {
      const remote = await served(bank[side]);
      const ends = await managerOf([remote]).atomic([remote], ([tx]) =>
        Promise.allSettled([
          tx.call('add', 1),
          tx.call('half', undefined),
          tx.call('bigint', undefined),
          tx.call('add', 2),
        ]),
      );
      expect(ends.map(({ status }) => status)).toEqual(['fulfilled', 'rejected', 'rejected', 'fulfilled']);
      expect(await bank.balances()).toEqual(side === 'orders' ? [503, 500] : [500, 503]);
    },
  );

  it('votes no after a failed operation that it cannot undo', async () => {
    const remote = await served(
      changed(bank.orders, ({ tx }) => ({ tx: { query: (text: string) => tx.query(text) } })),
    );
    const failed = managerOf([remote]).atomic([remote], ([tx]) =>
      tx.call('half', undefined).catch(errorCode),
    );
    await expect(failed).rejects.toMatchObject({ code: 'TRANSACTION_ABORTED' });
    expect(await bank.balances()).toEqual([500, 500]);
  });

  it('reports a one-phase commit whose answer is late as unknown', async () => {
    const [answer, giveUp] = [deferred(), new AbortController()];
    const slow = changed(bank.orders, (branch) => ({
      async commitAlone() {
        await branch.commitAlone();
        giveUp.abort();
        await answer.promise;
      },
    }));
    const remote = await served(slow);
    const failed = managerOf([remote]).atomic([remote], ([tx]) => tx.call('add', 1), {
      signal: giveUp.signal,
    });
    await expect(failed.finally(answer.resolve)).rejects.toThrow(UnknownOutcomeError);
    expect(await bank.balances()).toEqual([501, 500]);
  });
});
