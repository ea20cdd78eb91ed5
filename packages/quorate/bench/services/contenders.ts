/** The ways from one service to another. Each lets an event take effect once. */
import { createRequire } from 'node:module';
import { Redis } from 'ioredis';
import type { Pool, PoolClient } from 'pg';
import { quorate, type Subscribers } from 'quorate';
import { redisBroker } from 'quorate/brokers/redis';
import { deferred, randomId, systemRuntime } from 'quorate/runtime';
import { type Event, sharedNow, type Site } from './contract.js';

/** The publishing side. `store` commits events, and returns the time just before the commit. */
export interface Publisher {
  store(events: readonly Event[]): Promise<number>;
  pause(): void;
  resume(): void;
}

interface Contender {
  publisher(pool: Pool, site: Site): Promise<Publisher>;
  subscriber(pool: Pool, site: Site): Promise<unknown>;
}

interface Queryable {
  query(text: string, values: unknown[]): Promise<unknown>;
}

type Sent = Event & { readonly id: string };
type Received = Event & { readonly attempts: number };

interface BullModule {
  readonly Queue: new (name: string, options: object) => { addBulk(jobs: object[]): Promise<unknown> };
  readonly Worker: new (
    name: string,
    run: (job: { readonly data: Sent; readonly attemptsMade: number }) => Promise<unknown>,
    options: object,
  ) => { waitUntilReady(): Promise<unknown> };
}

/** Loads the libraries with which the brokers are tested. */
export const loadPeer = createRequire(new URL('../../../brokers/package.json', import.meta.url));

const PAGE = 500;
const MARKS =
  'create table seen (id text primary key, at timestamptz not null default now()); create index on seen (at)';

/** The work of every subscriber: a row for each event. */
function reserve(tx: Queryable, events: readonly Received[]): Promise<unknown> {
  if (events.some(({ payload, attempts }) => payload.fails && attempts === 0)) throw new Error('not yet');
  const [numbers, keys] = [events.map(({ payload }) => payload.n), events.map(({ key }) => key)];
  const tell = events[0]?.payload.timed === true ? ` returning pg_notify('reserved', n::text)` : '';
  return events.length === 1
    ? tx.query(`insert into reservation (n, key) values ($1, $2)${tell}`, [...numbers, ...keys])
    : tx.query(`insert into reservation (n, key) select * from unnest($1::int[], $2::text[])${tell}`, [
        numbers,
        keys,
      ]);
}

async function transaction<R>(pool: Pool, work: (client: PoolClient) => Promise<R>): Promise<R> {
  const client = await pool.connect();
  try {
    await client.query('begin');
    const result = await work(client);
    await client.query('commit');
    return result;
  } catch (error) {
    await client.query('rollback');
    throw error;
  } finally {
    client.release();
  }
}

type Events = Record<'placed', Event['payload']>;

function ours(placed: NonNullable<Subscribers<Events>['placed']>): Contender {
  const shared = (db: Pool, { redisPort, prefix }: Site) => ({
    db,
    broker: redisBroker(new Redis(redisPort), { prefix }),
    onError: (): void => undefined,
  });
  return {
    async publisher(pool, site) {
      const q = await quorate<Events>({ ...shared(pool, site), service: 'orders', publishes: ['placed'] });
      return {
        store: (events) =>
          q.db.transaction(async (tx) => {
            await q.outbox.publish(
              tx,
              events.map((event) => ({ topic: 'placed' as const, ...event })),
            );
            return sharedNow();
          }),
        pause: () => q.relay?.pause(),
        resume: () => q.relay?.resume(),
      };
    },
    subscriber: (pool, site) =>
      quorate<Events>({ ...shared(pool, site), service: 'stock', subscribes: { placed } }),
  };
}

/** An outbox for one process: it reads a page, sends it and deletes it, and its own commits wake it. */
async function bareOutbox(pool: Pool, send: (events: Sent[]) => Promise<unknown>): Promise<Publisher> {
  await pool.query('create table outbox (seq serial primary key, event json)');
  const state = { isPaused: false, woken: deferred() };
  const relay = async (): Promise<void> => {
    for (;;) {
      state.woken = deferred();
      const read = `select seq, event from outbox order by seq limit ${PAGE}`;
      const rows = state.isPaused ? [] : (await pool.query<{ seq: number; event: Sent }>(read)).rows;
      if (rows.length > 0) {
        await send(rows.map(({ event }) => event));
        await pool.query('delete from outbox where seq = any($1)', [rows.map(({ seq }) => seq)]);
      }
      if (rows.length < PAGE) await state.woken.promise;
    }
  };
  void relay();
  const run = randomId(systemRuntime).slice(0, 20);
  return {
    store: (events) =>
      transaction(pool, async (client) => {
        const sent = events.map((event) => ({
          ...event,
          id: `${run}-${String(event.payload.n).padStart(15, '0')}`,
        }));
        await client.query('insert into outbox (event) select json_array_elements($1)', [
          JSON.stringify(sent),
        ]);
        return sharedNow();
      }).finally(() => state.woken.resolve()),
    pause: () => void (state.isPaused = true),
    resume() {
      state.isPaused = false;
      state.woken.resolve();
    },
  };
}

const bullMq: Contender = {
  publisher(pool, { redisPort: port, prefix }) {
    const options = { connection: { port }, defaultJobOptions: { removeOnComplete: true, attempts: 25 } };
    const queue = new (loadPeer('bullmq') as BullModule).Queue(prefix, options);
    return bareOutbox(pool, (events) => queue.addBulk(events.map((data) => ({ name: 'placed', data }))));
  },
  async subscriber(pool, { redisPort: port, prefix }) {
    await pool.query(MARKS);
    const worker = new (loadPeer('bullmq') as BullModule).Worker(
      prefix,
      ({ data, attemptsMade: attempts }) =>
        transaction(pool, async (client) => {
          const mark = await client.query('insert into seen (id) values ($1) on conflict do nothing', [
            data.id,
          ]);
          if (mark.rowCount === 1) await reserve(client, [{ ...data, attempts }]);
        }),
      { connection: { port }, concurrency: 16 },
    );
    return worker.waitUntilReady();
  },
};

const bareLoop: Contender = {
  publisher(pool, { redisPort, prefix }) {
    const redis = new Redis(redisPort);
    return bareOutbox(pool, (events) =>
      redis.pipeline(events.map((event) => ['xadd', prefix, '*', 'event', JSON.stringify(event)])).exec(),
    );
  },
  async subscriber(pool, { redisPort, prefix }) {
    await pool.query(MARKS);
    const [redis, reader] = [new Redis(redisPort), new Redis(redisPort)];
    await redis.xgroup('CREATE', prefix, 'stock', '0', 'MKSTREAM');
    const read = async (): Promise<[id: string, fields: string[]][]> => {
      const answer = await reader.xreadgroup(
        'GROUP',
        'stock',
        'one',
        'COUNT',
        PAGE,
        'BLOCK',
        0,
        'STREAMS',
        prefix,
        '>',
      );
      return (answer as unknown[]).flat().at(-1) as [string, string[]][];
    };
    const consume = async (): Promise<void> => {
      for (let coming = read(); ;) {
        const entries = await coming;
        coming = read();
        const events = entries.map(([, [, json = '']]) => ({ ...(JSON.parse(json) as Sent), attempts: 1 }));
        await transaction(pool, async (client) => {
          const mark = 'insert into seen (id) select unnest($1::text[]) on conflict do nothing returning id';
          const { rows } = await client.query<{ id: string }>(mark, [events.map(({ id }) => id)]);
          const fresh = new Set(rows.map(({ id }) => id));
          await reserve(
            client,
            events.filter(({ id }) => fresh.delete(id)),
          );
        });
        void redis.xack(prefix, 'stock', ...entries.map(([id]) => id));
      }
    };
    void consume();
  },
};

/** The first is the measure of the others. Those that take batches get longer backlogs. The bare loop cannot retry. */
export const CONTENDERS: Readonly<
  Record<string, Contender & { readonly scale: number; readonly retries: boolean }>
> = {
  'BullMQ with a hand-written outbox, unordered': { ...bullMq, scale: 1, retries: true },
  'Quorate, `handle`': { ...ours((tx, event) => reserve(tx, [event])), scale: 1, retries: true },
  'Quorate, `handleBatch`': { ...ours({ handleBatch: reserve }), scale: 4, retries: true },
  'a bare loop of batches': { ...bareLoop, scale: 4, retries: false },
};
