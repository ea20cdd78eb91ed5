// @tier slow
// Whatever the work does and whichever statement fails, every branch ends, and all commit or none. `SEEDS` sets the runs.
import {
  createTransactionManager,
  decisionSchema,
  type Participant,
  sqlDecisions,
  sqlParticipant,
} from '@quorate/atomic-commit';
import {
  remoteParticipant,
  type RemoteTransaction,
  serveParticipant,
} from '@quorate/atomic-commit/transport';
import { errorCode, sleep, systemRuntime } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { testSeeds } from '@quorate/simulator';
import { migrate, type SqlConnection, type SqlDatabase, type SqlTransaction } from '@quorate/sql';
import { createMemoryNetwork, createTransport } from '@quorate/transport';
import * as fc from 'fast-check';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { type Bank, newBank, uniqueName } from './bank.fixture.js';

let bank: Bank;

beforeAll(async () => {
  bank = await newBank();
  await migrate(bank.mysql, decisionSchema);
});

afterAll(() => bank.close());

/** The things that a work does with a branch. Each but `reads` and `undoes` adds 1 to its account. */
const DEEDS = {
  writes: (tx: SqlTransaction, add: string) => tx.query(add),
  reads: (tx: SqlTransaction) => tx.query('select 1'),
  undoes: (tx: SqlTransaction, add: string) =>
    tx.savepoint((inner) => inner.query(add).then(() => inner.query(DUPLICATE))).catch(() => undefined),
  catches: (tx: SqlTransaction, add: string) =>
    tx.query(add).then(() => tx.query(DUPLICATE).catch(() => undefined)),
  commits: (tx: SqlTransaction, add: string) =>
    tx.query(add).then(() => tx.query('commit').catch(() => undefined)),
  'forgets to wait': (tx: SqlTransaction, add: string) =>
    tx.query(add).then(() => void tx.query(DUPLICATE).catch(() => undefined)),
  throws: (tx: SqlTransaction, add: string) =>
    tx.query(add).then(() => Promise.reject(new Error('sold out'))),
};
const DUPLICATE = 'insert into account values (1, 0)';
const HARMLESS: readonly string[] = ['writes', 'reads', 'undoes'];

const plans = fc.record({
  branches: fc.array(
    fc.record({
      kind: fc.constantFrom('postgres', 'mysql'),
      remote: fc.boolean(),
      deed: fc.oneof({ arbitrary: fc.constant('writes'), weight: 3 }, fc.constantFrom(...Object.keys(DEEDS))),
    }),
    { minLength: 1, maxLength: 3 },
  ),
  lastResource: fc.boolean(),
  how: fc.constantFrom(
    'is refused',
    'loses its request',
    'loses its answer',
    'hangs',
    'hangs after its effect',
    'is called off',
  ),
  // Counted back from the last statement of a run without faults, where the protocol is.
  from: fc.oneof(fc.nat(7), fc.nat(40)),
});
type Plan = typeof plans extends fc.Arbitrary<infer Value> ? Value : never;

/** Databases on which the statement with the number `at` fails. Recovery's searches are not counted. */
function failing(how: Plan['how'], at: number) {
  const state = { count: 0, lent: 0, struck: false, calledOff: new AbortController() };
  const wrap = (db: SqlDatabase): SqlDatabase => {
    const session: SqlDatabase['session'] = async (work, options) => {
      let lost: Error | undefined;
      const query = async (connection: SqlConnection, text: string, values?: readonly unknown[]) => {
        if (lost !== undefined) throw lost;
        if (
          /pg_is_in_recovery|pg_prepared_xacts|@@read_only|xa recover|completed_at is null|set completed_at/.test(
            text,
          ) ||
          state.count++ !== at
        )
          return connection.query(text, values);
        state.struck = true;
        if (how === 'is refused') return connection.query('select * from no_such_table');
        if (how === 'is called off') {
          state.calledOff.abort(new Error('called off'));
          return connection.query(text, values);
        }
        if (how === 'loses its answer' || how === 'hangs after its effect')
          await connection.query(text, values).catch(() => undefined);
        if (how.startsWith('hangs')) await new Promise(() => undefined);
        throw (lost = new Error('the connection was lost'));
      };
      state.lent++;
      try {
        return await db.session(async (connection) => {
          const result = await work({
            dialect: db.dialect,
            query: (text, values) => query(connection, text, values) as never,
          });
          if (lost !== undefined) throw lost;
          return result;
        }, options);
      } finally {
        state.lent--;
      }
    };
    return {
      dialect: db.dialect,
      session,
      query: (text, values, options) =>
        session((connection) => connection.query(text, values), { signal: options?.signal }),
      transaction: (work, options) => db.transaction(work, options),
    };
  };
  return { state, wrap };
}

/** Transactions that have written: those of sessions, and then the prepared ones, which they may become. */
const OPEN_IN_POSTGRES = [
  'select pid from pg_stat_activity where datname = current_database() and backend_xid is not null',
  'select gid from pg_prepared_xacts where database = current_database()',
];

let nextAccount = 100;

/** Runs one transaction, checks what is left, and returns the number of its statements. */
async function run({ branches, lastResource, how }: Plan, at: number): Promise<number> {
  const accounts = branches.map(() => nextAccount++);
  for (const [index, { kind }] of branches.entries())
    await bank[kind].query(`insert into account values (${accounts[index]}, 0)`);
  const { state, wrap } = failing(how, at);
  const runtime = createVirtualRuntime();
  const network = createMemoryNetwork();
  await using here = createTransport(network.link('here'));
  await using there = createTransport(network.link('there'), { runtime });
  await Promise.all([here.start(), there.start()]);
  const act = (index: number) => async (tx: SqlTransaction) => {
    await DEEDS[branches[index]?.deed as keyof typeof DEEDS](
      tx,
      `update account set balance = balance + 1 where id = ${accounts[index]}`,
    );
  };
  const participants = branches.map(({ kind, remote }, index): Participant => {
    const participant = sqlParticipant(`p${index}`, wrap(bank[kind]));
    if (!remote) return participant;
    serveParticipant(there, { participant, operations: { act: act(index) }, idleMs: 86_400_000 });
    return remoteParticipant(here, { name: participant.name, node: 'there', timeoutMs: 60_000 });
  });
  const first = branches[0] ?? expect.unreachable();
  const ledger = bank[first.kind];
  const last =
    lastResource && !first.remote ? { lastResource: participants[0] as Participant<SqlTransaction> } : {};
  const shared = { name: uniqueName(), onError: () => undefined };
  const manager = createTransactionManager({
    ...shared,
    participants,
    runtime,
    decisions: sqlDecisions(wrap(ledger), last),
    recoverEveryMs: 3_600_000,
  });

  /** Time passes only once the fault has struck. */
  const until = async (holds: () => boolean) => {
    for (let ticks = 0; !holds(); ticks++) {
      expect(ticks, 'a connection stays lent, or a call hangs').toBeLessThan(4000);
      await sleep(systemRuntime, state.struck ? 10 : 3);
      if (state.struck) await runtime.advance(how.startsWith('hangs') ? 2500 : 100);
    }
  };
  let end: string | undefined;
  const work = async (transactions: readonly unknown[]) => {
    for (const [index, tx] of transactions.entries())
      await (branches[index]?.remote === true
        ? (tx as RemoteTransaction<never>).call('act', undefined as never)
        : act(index)(tx as SqlTransaction));
  };
  void manager.atomic(participants, work, { retries: 0, signal: state.calledOff.signal }).then(
    () => (end = 'committed'),
    (error: unknown) => (end = errorCode(error) ?? 'rejected'),
  );
  await until(() => end !== undefined && state.lent === 0);
  const { count } = state;
  let isClosed = false;
  void manager.close().then(() => (isClosed = true));
  await until(() => isClosed);

  const healthy = branches.map(({ kind }, index) => sqlParticipant(`p${index}`, bank[kind]));
  const inDoubt = async () =>
    (await Promise.all(healthy.map((one) => one.inDoubt(`quorate/${shared.name}/`)))).flat();
  if (state.struck) {
    await using other = createTransactionManager({
      ...shared,
      participants: healthy,
      decisions: sqlDecisions(ledger),
      abandonedAfterMs: 0,
      recoverEveryMs: 50,
    });
    for (const [index, { kind }] of branches.entries()) await balanceOnceFree(kind, accounts[index]);
    // A branch that undid its changes holds no row, and its vote may still be on its way.
    for (const open of OPEN_IN_POSTGRES)
      await expect.poll(async () => (await bank.postgres.query(open)).rows).toEqual([]);
    await other.recover();
  } else {
    const isHarmless = branches.every(({ deed }) => HARMLESS.includes(deed));
    expect(end === 'committed', end).toBe(isHarmless);
    expect(await inDoubt()).toEqual([]);
  }
  const balances = await Promise.all(
    branches.map(({ kind }, index) => balanceOnceFree(kind, accounts[index])),
  );
  const [none, all] = [0, 1].map((sum) =>
    branches.map(({ deed }) => (deed === 'reads' || deed === 'undoes' ? 0 : sum)),
  );
  expect(
    end?.includes('UNKNOWN') === true ? [none, all] : [end === 'committed' ? all : none],
    end,
  ).toContainEqual(balances);
  return count;
}

async function balanceOnceFree(kind: 'postgres' | 'mysql', account: number | undefined): Promise<unknown> {
  const select = `select balance from account where id = ${account} for update`;
  return (await bank[kind].query(select, [], { timeoutMs: 60_000 })).rows[0]?.['balance'];
}

it('ends every branch on every way out, and commits at all participants or at none', async () => {
  const property = fc.property(plans, async (plan) => {
    const count = await run(plan, -1);
    await run(plan, count - 1 - (plan.from % count));
  });
  await fc.assert(property, { numRuns: testSeeds(60).count, endOnFailure: true });
}, 3_600_000);
