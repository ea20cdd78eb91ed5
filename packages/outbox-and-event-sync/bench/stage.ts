// The server, the workload and the stopwatch that all parts of the benchmark share.
import {
  createLogRelay,
  createOutbox,
  createOutboxSlot,
  createRelay,
  outboxSchema,
  type PublishBatch,
  type Relay,
} from '@quorate/outbox-and-event-sync';
import { deferred, retry, systemRuntime } from '@quorate/runtime';
import { migrate } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import { delayingRelay, isolated } from '@quorate/testing';
import { median, readable, reportTable } from '@quorate/testing/bench';
import pg from 'pg';

/** `SCALE=0.1` makes a quick run. */
export const scaled = (count: number): number => Math.ceil(count * Number(process.env['SCALE'] ?? 1));
export const MESSAGES = scaled(20_000);
export const BATCH = 500;
export const PAYLOAD = {
  orderId: 'b1946ac9-2c3e-4f3a-9d6a-0f6f0e0a7f11',
  amount: 12.5,
  note: 'x'.repeat(100),
};
export const JSON_PAYLOAD = JSON.stringify(PAYLOAD);
export const keyOf = (n: number): string => `k${n % 2_000}`;

export const server = await isolated('postgres', {
  settings: { fsync: 'on', full_page_writes: 'on', shared_buffers: '512MB', max_wal_size: '4GB' },
});
/** `DELAY_MS=1` adds a millisecond to each round trip. */
export const DELAY_MS = Number(process.env['DELAY_MS'] ?? 0);
export const { url } = DELAY_MS > 0 ? await delayingRelay(server.url, DELAY_MS) : server;
export const pool = new pg.Pool({ connectionString: url, max: 16, idleTimeoutMillis: 0 });
// The server stops before the last of the pool's connections is closed.
pool.on('error', () => {});
export const db = pgDatabase(pool);
await migrate(db, outboxSchema);
await pool.query(
  'create table raw (seq bigint generated always as identity primary key, payload json not null)',
);

/** The options of a log relay. */
export const LOG = {
  db,
  slot: 'bench',
  connect: () => new pg.Client({ connectionString: url, replication: 'database' } as pg.ClientConfig),
  deadLetter: console.error,
};

/** Starts a consumer that calls `handled` for each message, and returns the function that stops it. */
export type Consumer = (handled: () => void) => Promise<() => unknown>;

/** A way for messages to travel. */
export interface Contender {
  /** Stores one message for each key, with one commit or wait for confirmations. */
  readonly send: (keys: readonly string[]) => Promise<unknown>;
  readonly consume: Consumer;
}

/** The limit: claims and deletes 500 rows in a statement, without order, leases or fences. Ends at an empty table. */
export const raw: Contender = {
  send: (keys) =>
    pool.query('insert into raw (payload) select unnest($1::json[])', [keys.map(() => JSON_PAYLOAD)]),
  async consume(handled) {
    for (;;) {
      const { rows } = await pool.query(
        `delete from raw where seq = any (array(select seq from raw order by seq limit ${BATCH} for update skip locked))
         returning seq, payload`,
      );
      if (rows.length === 0) return () => {};
      rows.forEach(handled);
    }
  },
};

/** An outbox and its relay. `forward` is the destination, by default none. */
export function ours(
  create: (publish: PublishBatch) => Relay,
  outbox = createOutbox(),
  forward?: PublishBatch,
): Contender {
  return {
    send: (keys) =>
      db.transaction((tx) =>
        outbox.publish(
          tx,
          keys.map((key) => ({ topic: 'bench', key, payload: PAYLOAD })),
        ),
      ),
    async consume(handled) {
      const relay = create(async (messages, signal) => {
        const outcomes = (await forward?.(messages, signal)) ?? messages.map(() => 'published' as const);
        for (const outcome of outcomes) if (outcome === 'published') handled();
        return outcomes;
      });
      await relay.start();
      return () => relay.close();
    },
  };
}

export async function fill({ send }: Pick<Contender, 'send'>, count: number): Promise<void> {
  for (let from = 0; from < count; from += BATCH)
    await send(Array.from({ length: Math.min(BATCH, count - from) }, (_, n) => keyOf(from + n)));
}

export async function perSecond(count: number, work: () => Promise<unknown>): Promise<number> {
  const from = systemRuntime.monotonic();
  await work();
  return (1_000 * count) / (systemRuntime.monotonic() - from);
}

/** Messages per second from the consumer's start to its last message. */
export async function drainRate(consume: Consumer, count: number): Promise<number> {
  const done = deferred();
  let left = count;
  const rate = perSecond(count, () => done.promise);
  const stop = await consume(() => {
    if (--left === 0) done.resolve();
  });
  await rate;
  await stop();
  return rate;
}

/** Runs all measurements in turn, after a round that warms them up. */
export async function interleaved<Name extends string>(
  rounds: number,
  measurements: Record<Name, () => Promise<number>>,
): Promise<Record<Name, number[]>> {
  const results: Record<string, number[]> = {};
  for (let round = 0; round <= rounds; round++)
    for (const [name, measure] of Object.entries<() => Promise<number>>(measurements)) {
      const value = await measure();
      if (round > 0) (results[name] ??= []).push(value);
    }
  return results;
}

/** Prints the median of each rate, and its ratio to the first. */
export function printRates(title: string, results: Record<string, readonly number[]>): void {
  const [first = []] = Object.values(results);
  reportTable(
    title,
    Object.fromEntries(
      Object.entries(results).map(([name, rates]) => [
        name,
        {
          'per second': readable(median(rates)),
          'relative to the first row': (median(rates) / median(first)).toFixed(2),
        },
      ]),
    ),
  );
}

/** Gives the log relay a slot during `work`. Kept longer, it would have to read the others' writes. */
export async function withSlot<R>(work: () => Promise<R>): Promise<R> {
  await createOutboxSlot(db, LOG.slot);
  const drop = (): Promise<unknown> => db.query('select pg_drop_replication_slot($1)', [LOG.slot]);
  return work().finally(() => retry(systemRuntime, drop));
}

export const tableRelay = ours((publish) => createRelay({ db, publish }));
export const logRelay = ours(
  (publish) => createLogRelay({ ...LOG, publish }),
  createOutbox({ slot: LOG.slot }),
);
