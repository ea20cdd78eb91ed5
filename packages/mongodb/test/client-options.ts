// The options of a client that can change a result, and a tour of every part under them. The driver's other options choose
// servers, credentials, TLS and logs. With `checkKeys`, the driver itself cannot connect.
import { createLocks } from '@quorate/distributed-lock';
import {
  createOutbox,
  createRelay,
  createScheduler,
  createSessionInbox,
  discardDead,
  findMessages,
  findPublished,
  listDead,
  NonRetryableError,
  redrive,
} from '@quorate/outbox';
import { randomId, systemRuntime } from '@quorate/runtime';
import {
  createCoordinator,
  defineSaga,
  participant,
  pruneBarrier,
  type SagaContext,
  surveySagas,
} from '@quorate/tcc-saga';
import {
  Binary,
  type ClientSession,
  Decimal128,
  Long,
  type MongoClientOptions,
  ObjectId,
  UUID,
} from 'mongodb';
import { expect } from 'vitest';
import {
  dropMongoFenceGuard,
  mongoBarrier,
  type MongoDatabase,
  mongoFenceGuard,
  mongoIdempotency,
  mongoLocks,
  pruneLocks,
  raiseLockFences,
} from '../src/index.js';
import { testDatabase } from './integration/server.js';

/** Each group can be given to one client. */
export const CLIENT_OPTIONS: readonly (readonly MongoClientOptions[])[] = [
  [
    { serverApi: { version: '1', strict: true, deprecationErrors: true } },
    { writeConcern: { w: 1 } },
    // eslint-disable-next-line @typescript-eslint/no-deprecated -- clients of driver 6 have it
    { timeoutMS: 60_000 },
    { useBigInt64: true },
    { promoteBuffers: true },
    { ignoreUndefined: true },
    { pkFactory: { createPk: () => randomId(systemRuntime) } },
    { readPreference: 'secondary', maxStalenessSeconds: 90 },
    { readConcernLevel: 'linearizable' },
    { compressors: ['zlib'] },
    { socketTimeoutMS: 60_000 },
  ],
  [
    { raw: true },
    { fieldsAsRaw: { samples: true, kept: true, value: true } },
    { promoteValues: false },
    { promoteLongs: false },
    { bsonRegExp: true },
    { serializeFunctions: true },
    { enableUtf8Validation: false },
    { forceServerObjectId: true },
    { retryReads: false, retryWrites: false },
    { maxPoolSize: 1 },
    { writeConcern: { w: 0, journal: false, wtimeoutMS: 1 } },
    { readConcernLevel: 'available' },
  ],
];

const VALUE = {
  id: new ObjectId(),
  uuid: new UUID(),
  price: Decimal128.fromString('19.99'),
  wide: Long.fromNumber(7),
  bytes: new Binary(Buffer.of(0, 255)),
  at: new Date(5),
  '$set.é': null,
};

interface Stage {
  readonly db: MongoDatabase;
  /** Differs between the rounds of a tour. */
  readonly id: string;
  readonly onError: (error: Error) => void;
  readonly transact: <T>(work: (session: ClientSession) => Promise<T>) => Promise<T>;
}

/** Uses each part on an empty database, in the user's transactions and then in ours. */
export async function tour(options: MongoClientOptions): Promise<void> {
  await using site = await testDatabase(options, { timeoutMs: 120_000 });
  const { client, database: db } = site;
  // The server refuses a transaction with the weakest settings of a client.
  const legal = { readConcern: { level: 'local' } } as const;
  const theirs = client.writeConcern?.w === 0 ? { ...legal, writeConcern: { w: 1 } } : legal;
  const ways: Record<string, Stage['transact']> = {
    theirs: (work) => client.withSession((session) => session.withTransaction(work, theirs)),
    ours: (work) => db.transaction(work),
  };
  const errors: string[] = [];
  for (const [id, transact] of Object.entries(ways))
    for (const part of [events, inbox, jobs, sagas, barrier, locks, idempotency])
      await part({ db, id, transact, onError: ({ message }) => errors.push(message) });
  expect(errors.filter((message) => !message.includes('on purpose'))).toEqual([]);
}

async function events({ db, id, transact, onError }: Stage): Promise<void> {
  const outbox = createOutbox({ db });
  await transact(async (tx) => {
    await createOutbox({ db, numbered: true }).publish(tx, { id, topic: 'plain', key: 'k', payload: VALUE });
    await outbox.publish(tx, [
      ...['replaced', 'latest'].map((payload) => ({ topic: 'paused', dedupeKey: 'd', payload })),
      ...[1, 2, 3].map((payload) => ({ topic: 'limited', payload })),
      { topic: 'plain', deliverAt: systemRuntime.now() - 1_000, payload: 'due' },
      { id: 'dead', topic: 'failing', payload: VALUE },
    ]);
  });
  expect(await findMessages(db, { id })).toMatchObject([{ payload: VALUE, attempts: 0 }]);
  const seen = new Set<unknown>();
  const handle = ({ payload }: { readonly payload: unknown }): unknown => seen.add(payload);
  const limited = { handle, concurrency: [2, { limit: 1, key: () => 'tenant' }] };
  const failing = (): Promise<void> => Promise.reject(new NonRetryableError('on purpose'));
  const publish = { plain: handle, paused: handle, limited, failing };
  await using relay = createRelay({ db, onError, publish, keepPublishedMs: 600_000, timeoutMs: 120_000 });
  await relay.topics.pause('paused');
  await relay.start();
  await relay.drain();
  expect(seen).toEqual(new Set([VALUE, 1, 2, 3, 'due']));
  seen.clear();
  await relay.topics.resume('paused');
  expect(await redrive(db, ['dead'])).toBe(1);
  await relay.drain({ timeoutMs: 120_000 });
  expect([...seen]).toEqual(['latest']);
  expect([...(await listDead(db)), ...(await findPublished(db, { id }))]).toMatchObject([
    { payload: VALUE },
    { payload: VALUE },
  ]);
  expect([await discardDead(db, ['dead']), await outbox.status(db)]).toMatchObject([
    1,
    { pending: 0, dead: 0 },
  ]);
}

async function inbox({ db, id, transact }: Stage): Promise<void> {
  const marks = createSessionInbox({ db, consumer: id });
  for (const outcome of ['executed', 'duplicate']) {
    expect(await transact((tx) => marks.once(tx, id, () => VALUE))).toEqual({ outcome, result: VALUE });
    expect(await marks.has(db, id)).toBe(true);
  }
  await expect.poll(() => marks.prune(db, { olderThanMs: 0 }), { timeout: 30_000 }).toBe(1);
}

async function jobs({ db, id, onError }: Stage): Promise<void> {
  await using scheduler = createScheduler({
    db,
    onError,
    jobs: { [id]: { cron: '0 0 29 2 *', run: () => 1 } },
  });
  for (const order of ['pause', 'resume', 'runNow'] as const) await scheduler[order](id);
  await scheduler.drain();
  expect(await scheduler.runs(id)).toMatchObject([{ number: 1, outcome: 'succeeded' }]);
}

async function sagas({ db, id, transact, onError }: Stage): Promise<void> {
  const flow = defineSaga(
    'flow',
    async (s: SagaContext<unknown, Record<string, unknown>, ClientSession>, input) => [
      input,
      (await s.transaction('page', { run: () => 'x'.repeat(2_000) })).length,
      await s.waitFor('go'),
    ],
    { limit: { total: 5 } },
  );
  await using coordinator = createCoordinator({ db, definitions: [flow], onError });
  for (const created of [true, false]) {
    const begun = await transact((tx) => coordinator.begin(flow, { id, dedupeKey: id, input: VALUE, tx }));
    expect([begun, await coordinator.status(id)]).toMatchObject([{ created }, { input: VALUE }]);
  }
  const other = await transact((tx) => coordinator.begin(flow, { input: null, tx }));
  await coordinator.cancel(other.id);
  await coordinator.drain();
  await transact((tx) => coordinator.signal(id, 'go', VALUE, { tx }));
  await coordinator.drain({ timeoutMs: 120_000 });
  expect(await coordinator.list()).toMatchObject([{ status: 'completed' }, { status: 'compensated' }]);
  expect(await coordinator.wait(id)).toMatchObject({ result: [VALUE, 2_000, VALUE] });
  expect(await surveySagas(coordinator).named(id)).toHaveLength(1);
  expect(await coordinator.prune({ olderThanMs: 0 })).toBe(2);
}

async function barrier({ db, id, transact }: Stage): Promise<void> {
  const call = { gid: id, branch: 'b', op: 'run' } as const;
  const perform = participant(db, { run: (_, { input }) => input });
  for (const outcome of ['executed', 'duplicate']) {
    expect(await transact((tx) => mongoBarrier(db, tx, call, () => VALUE))).toEqual({
      outcome,
      result: VALUE,
    });
    expect(await perform({ ...call, branch: 'c', input: VALUE, outputs: {} })).toEqual(VALUE);
  }
  expect(await pruneBarrier(db, { olderThanMs: 86_400_000 })).toBe(0);
}

async function idempotency({ db, id }: Stage): Promise<void> {
  for (const expected of ['claimed', expect.objectContaining({ fingerprint: '$f', response: '$r' })])
    await mongoIdempotency(db).transaction(
      async (_, keys) => {
        expect(await keys.claim({ id, fingerprint: '$f', keepMs: 3_600_000 })).toEqual(expected);
        await keys.keep(id, '$r');
      },
      { timeoutMs: 120_000 },
    );
}

async function locks({ db, id, transact, onError }: Stage): Promise<void> {
  await using all = createLocks(mongoLocks(db), { onError, leaseMs: 120_000 });
  const nextFence = (): Promise<number> => all.using(id, (_, { fence }) => fence);
  const guard = (fence: number): Promise<void> => transact((tx) => mongoFenceGuard(db, tx, id, fence));
  const stale = await nextFence();
  await raiseLockFences(db);
  await guard(await nextFence());
  await expect(guard(stale)).rejects.toMatchObject({ code: 'LOCK_STALE_FENCE' });
  expect(await transact((tx) => dropMongoFenceGuard(db, tx, id))).toBe(true);
  expect(await pruneLocks(db, { olderThanMs: 3_600_000 })).toBe(0);
}
