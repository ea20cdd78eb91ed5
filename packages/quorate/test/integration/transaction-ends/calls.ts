// Every call that writes in a caller's transaction.
import { declareTask, defineSaga, defineTask, NonRetryableError, quorate, RetryAfterError } from 'quorate';
import { dropFenceGuard, fenceGuard } from 'quorate/distributed-lock/postgres';
import { createBatchInbox, createInbox, createOutbox, discardDead, redrive } from 'quorate/outbox';
import type { SqlDatabase, SqlTransaction } from 'quorate/sql';
import { sqlTable } from 'quorate/table-sync';
import { barrier } from 'quorate/tcc-saga';

export interface Call {
  /** Stores what the call changes. */
  readonly given?: (id: string) => Promise<unknown>;
  readonly run: (tx: SqlTransaction, id: string) => Promise<unknown>;
  /** A commit does not wait for a call that runs the user's work. */
  readonly runsWork?: true;
}

function refuse(): never {
  throw new NonRetryableError('refused');
}

/** The calls that MongoDB has too, and a function that makes the others. */
export async function callsOn(db: SqlDatabase) {
  const order = defineSaga('order', (s) =>
    s.step('pay', { run: () => Promise.reject(new RetryAfterError(3_600_000)) }),
  );
  const failing = defineTask('failing', refuse);
  const q = await quorate({
    db,
    sagas: [order],
    tasks: [failing],
    events: { dying: refuse },
    schedules: true,
    start: false,
    onError: () => undefined,
  });
  const { coordinator, outbox, schedules, topics } = q;
  const [ship, failed] = [q.task(declareTask('ship')), q.task(failing)];
  await topics.allowRemoval('placed');

  const event = (id: string) => ({ topic: 'placed', id, key: id, payload: 1 });
  const later = (id: string) => ({ id, input: 1, delayMs: 3_600_000, labels: { shop: id } });
  const yearly = { everyMs: 365 * 86_400_000, event: { topic: 'placed', payload: 1 } };
  const events = (id: string) =>
    db.transaction((tx) => outbox.publish(tx, [event(id), { ...event(id), delayMs: 3_600_000 }]));
  const task = (id: string) => ship.begin(later(id));
  const saga = (id: string) => coordinator.begin(order, later(id));
  const schedule = (id: string) => schedules.set(id, yearly);
  const failure = (id: string) => failed.begin({ id, input: undefined }).then(() => coordinator.drain());

  const calls: Record<string, Call> = {
    publish: { run: (tx, id) => outbox.publish(tx, event(id)) },
    'publish with options': {
      run: (tx, id) =>
        outbox.publish(tx, [
          { ...event(id), onceForMs: 60_000 },
          event(`${id}b`),
          { ...event(`${id}c`), dedupeKey: id, delayMs: 600_000, maxDelayMs: 900_000 },
        ]),
    },
    'topics.remove': { given: events, run: (tx, id) => topics.remove('placed', id, { tx }) },
    'topics.clear': { given: events, run: (tx) => topics.clear('placed', { tx }) },
    'schedules.set': { run: (tx, id) => schedules.set(id, yearly, { tx }) },
    'schedules.pause': { given: schedule, run: (tx, id) => schedules.pause(id, { tx }) },
    'schedules.resume': {
      given: (id) => schedule(id).then(() => schedules.pause(id)),
      run: (tx, id) => schedules.resume(id, { tx }),
    },
    'schedules.remove': { given: schedule, run: (tx, id) => schedules.remove(id, { tx, dropWaiting: true }) },
    'inbox.once': {
      runsWork: true,
      run: (tx, id) => createInbox({ consumer: 'billing' }).once(tx, id, () => outbox.publish(tx, event(id))),
    },
    'saga begin': { run: (tx, id) => coordinator.begin(order, { ...later(id), tx }) },
    'saga signal': { given: saga, run: (tx, id) => coordinator.signal(id, 'paid', 1, { tx, dedupeKey: id }) },
    'saga cancel': { given: saga, run: (tx, id) => coordinator.cancel(id, { tx }) },
    'saga retry': { given: failure, run: (tx, id) => coordinator.retry(id, { tx }) },
    'saga skip': {
      given: (id) => coordinator.begin(order, { id, input: 1 }).then(() => coordinator.drain()),
      run: (tx, id) => coordinator.skip(id, 'pay', { tx }),
    },
    'task begin': { run: (tx) => ship.begin({ input: 1, tx }) },
    'task begin once': { run: (tx, id) => ship.begin({ ...later(id), onceForMs: 0, tx }) },
    'task replace': { given: task, run: (tx, id) => ship.begin({ ...later(id), replace: true, tx }) },
    'task beginMany': { run: (tx, id) => ship.beginMany([later(id), { input: 2 }], { tx }) },
    'task cancel': { given: task, run: (tx, id) => ship.cancel(id, { tx }) },
    'task remove': { given: task, run: (tx, id) => ship.remove(id, { tx }) },
    'task clear': { given: task, run: (tx) => ship.clear({ tx }) },
    'task retry': { given: failure, run: (tx, id) => failed.retry(id, { tx }) },
    'task delete': { given: failure, run: (tx) => failed.delete({ status: 'failed' }, { tx }) },
    'task pause': { given: () => ship.resume(), run: (tx) => ship.pause({ tx }) },
    'task resume': { given: () => ship.pause(), run: (tx) => ship.resume({ tx }) },
  };

  async function sqlCalls(): Promise<Record<string, Call>> {
    await db.query('create table item (id varchar(20) primary key, n int)');
    const [table, numbered, batches] = [
      sqlTable({ db, table: 'item' }),
      createOutbox({ numbered: true }),
      createBatchInbox({ consumer: 'batches' }),
    ];
    const dead = (id: string) =>
      db.transaction((tx) => outbox.publish(tx, { ...event(id), topic: 'dying' })).then(() => q.drain());
    return {
      'publish with numbers': { run: (tx, id) => numbered.publish(tx, event(id)) },
      'once of a batch': {
        runsWork: true,
        run: (tx, id) => batches.once(tx, [id, `${id}b`], () => undefined),
      },
      barrier: {
        runsWork: true,
        run: (tx, gid) =>
          barrier(tx, { gid, branch: 'pay', op: 'try' }, () => outbox.publish(tx, event(gid))),
      },
      redrive: { given: dead, run: (tx, id) => redrive(tx, [id]) },
      discardDead: { given: dead, run: (tx, id) => discardDead(tx, [id]) },
      fenceGuard: { run: (tx, id) => fenceGuard(tx, id, 1) },
      dropFenceGuard: { given: (id) => db.transaction((tx) => fenceGuard(tx, id, 1)), run: dropFenceGuard },
      'sqlTable.apply': { run: (tx, key) => table.apply([{ key, version: undefined, row: { n: 1 } }], tx) },
    };
  }
  return { q, calls, sqlCalls };
}

export function named<T>(all: Readonly<Record<string, T>>, name: string): T {
  const one = all[name];
  if (one === undefined) throw new Error(`${name} is none of ${Object.keys(all).join(', ')}`);
  return one;
}
