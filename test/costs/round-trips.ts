// Counts the round trips of each main operation between the driver and the server. The test and the benchmark share it.
import assert from 'node:assert/strict';
import {
  createTransactionManager,
  decisionSchema,
  sqlDecisions,
  sqlParticipant,
} from '@quorate/atomic-commit';
import { createLocks } from '@quorate/distributed-lock';
import * as mysqlLocks from '@quorate/distributed-lock/mysql';
import * as postgresLocks from '@quorate/distributed-lock/postgres';
import {
  createBatchInbox,
  createInbox,
  createOutbox,
  createRelay,
  inboxSchema,
  outboxSchema,
} from '@quorate/outbox-and-event-sync';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import {
  type Dialect,
  migrate,
  type ServerDialect,
  type SqlDatabase,
  type SqlTransaction,
} from '@quorate/sql';
import { openDatabase } from '@quorate/sql/internal/open-database';
import { barrierSchema, createCoordinator, participant, saga, tccSagaSchema } from '@quorate/tcc-saga';
import { countingRelay, freshDatabase } from '@quorate/testing';
import { unused } from './growth.js';
import { range } from './store-subjects.js';

/** A database with one connection, and a table `effect`. */
async function openCounted(dialect: ServerDialect, twoPhase = false) {
  const fresh = await freshDatabase(dialect, { twoPhase });
  const relay = await countingRelay(fresh.url);
  const { database, close } = await openDatabase(relay.url, { connections: 1 });
  await database.query('create table effect (n int)');
  let own = 0;
  return {
    db: database as SqlDatabase,
    /** The trips so far, with those that nobody waits for. */
    async trips() {
      await database.query('select 1');
      return relay.trips - ++own;
    },
    async [Symbol.asyncDispose]() {
      await close();
      await relay[Symbol.asyncDispose]();
      await fresh.drop();
    },
  };
}

const insert = (tx: SqlTransaction<Dialect>, result?: unknown) =>
  tx.query('insert into effect values (1)').then(() => result);

/** The round trips of each operation, by its name. The clock stands still, so no loop in the background adds any. */
export async function roundTripsOn(dialect: ServerDialect): Promise<Record<string, number>> {
  await using main = await openCounted(dialect);
  const { db } = main;
  const runtime = createVirtualRuntime();
  const { leaseRowBackend, lockSchema } = dialect === 'postgres' ? postgresLocks : mysqlLocks;
  for (const schema of [outboxSchema, inboxSchema, barrierSchema, tccSagaSchema, lockSchema, decisionSchema])
    await migrate(db, schema);

  const counts: Record<string, number> = {};
  const count = async (name: string, call: (id: string) => Promise<unknown>, on = [main]) => {
    // The first call may prepare statements.
    await call(unused());
    const all = () => Promise.all(on.map((one) => one.trips()));
    const before = await all();
    await call(unused());
    const [own = 0, ...sideBySide] = (await all()).map((trips, at) => trips - (before[at] ?? 0));
    counts[name] = own + Math.max(0, ...sideBySide);
  };
  const withAndWithout = async (name: string, call: (id: string, result: unknown) => Promise<unknown>) => {
    await count(name, (id) => call(id, undefined));
    await count(`${name}, with a result`, (id) => call(id, new Date(0)));
  };

  const outbox = createOutbox();
  await count('a transaction with one insert', () => db.transaction(insert));
  await count('with one event', (key) =>
    db.transaction((tx) => insert(tx).then(() => outbox.publish(tx, { topic: 't', key, payload: 1 }))),
  );

  const inbox = createInbox({ consumer: 'c' });
  await withAndWithout('under inbox.once', (id, result) =>
    db.transaction((tx) => inbox.once(tx, id, () => insert(tx, result))),
  );
  await count('under inbox.once, after another statement', (id) =>
    db.transaction((tx) => insert(tx).then(() => inbox.once(tx, id, () => insert(tx)))),
  );
  await withAndWithout('under inbox.transaction', (id, result) =>
    inbox.transaction(db, id, (tx) => insert(tx, result)),
  );
  const batch = createBatchInbox({ consumer: 'c' });
  await count('under a batch inbox, for 100 messages', () =>
    db.transaction((tx) => batch.once(tx, range(0, 100).map(unused), () => insert(tx))),
  );
  const step = participant<unknown, unknown, Dialect>(db, { run: (tx, { input }) => insert(tx, input) });
  await withAndWithout('as a participant', (gid, input) =>
    step({ gid, branch: 'b', op: 'run', input, outputs: {} }),
  );

  {
    await using locks = createLocks(leaseRowBackend(db, { runtime }), { runtime });
    await count('lock and release on lease rows', (name) => locks.using(name, async () => {}));
  }
  {
    const none = { run: () => 1, compensate: 'none' } as const;
    const three = saga<number>('three').step('a', none).step('b', none).step('c', none);
    await using coordinator = createCoordinator({ db, definitions: [three], runtime });
    await coordinator.start();
    await count('a saga of three steps', async () =>
      coordinator.wait((await coordinator.begin(three, { input: 1 })).id),
    );
  }
  {
    await using first = await openCounted(dialect, true);
    await using second = await openCounted(dialect, true);
    const [a, b] = [sqlParticipant('a', first.db), sqlParticipant('b', second.db)];
    // Servers list the prepared transactions of all their databases.
    const name = `trips-${process.pid}`;
    await using manager = createTransactionManager({
      name,
      participants: [a, b],
      decisions: sqlDecisions(db),
      runtime,
    });
    await manager.recover();
    await count(
      'two-phase commit over two databases',
      () => manager.atomic([a, b], (both) => Promise.all(both.map((tx) => insert(tx)))),
      [main, first, second],
    );
  }

  let handled = 0;
  await using relay = createRelay({ db, runtime, publish: { t() {}, hot: () => ++handled } });
  await relay.drain();
  const events = range(0, 5_000).map((payload) => ({ topic: 'hot', key: 'hot', payload }));
  await db.transaction((tx) => outbox.publish(tx, events));
  const before = await main.trips();
  await relay.drain();
  assert.equal(handled, events.length);
  counts['5,000 events of one key through a handler'] = (await main.trips()) - before;
  return counts;
}
