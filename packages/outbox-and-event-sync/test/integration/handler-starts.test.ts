// @tier slow
// The moment at which a handler begins: what it needs then, and what it costs if it cannot.
import { randomId, type Runtime, systemRuntime } from '@quorate/runtime';
import { migrate, type SqlDatabase } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import pg from 'pg';
import { describe, expect, it } from 'vitest';
import { type Broker, createInbox, createRelay, type InboxMessage } from '@quorate/outbox-and-event-sync';
import { postgresBroker, queueSchema } from '@quorate/outbox-and-event-sync/postgres';
import { useRelays } from '../../../outbox/test/integration/relay-fixture.js';
import {
  Collector,
  gate,
  LONG_LEASE_MS,
  QUICK_HEARTBEATS,
} from '../../../outbox/test/integration/support.js';

const fixture = useRelays();
const onError = (): void => {};

async function openBroker(runtime = systemRuntime): Promise<Broker> {
  const { db } = fixture.database;
  await migrate(db, queueSchema);
  const broker = postgresBroker(db, { runtime, leaseMs: LONG_LEASE_MS, pollMs: 10, onError });
  fixture.cleanup(() => broker.close({ drainMs: 0 }));
  await broker.declare(['t'], 'g');
  return broker;
}

function send(broker: Broker, keys: readonly string[]): Promise<unknown> {
  const rest = { topic: 't', payload: 0, headers: {}, createdAt: 0, attempts: 0, partition: 0, seq: 0 };
  return broker.publish(
    keys.map((key) => ({ id: randomId(systemRuntime), key, ...rest })),
    new AbortController().signal,
  );
}

describe('a handler that gets no connection for its inbox costs no attempt', () => {
  /** A handler whose pool is used up until it has failed once. */
  async function starved(): Promise<{
    handle: (message: InboxMessage) => Promise<void>;
    attempts: Collector<unknown>;
  }> {
    const pool = new pg.Pool({ connectionString: fixture.database.url, max: 1 }).on('error', onError);
    fixture.cleanup(() => pool.end());
    const db: SqlDatabase = pgDatabase(pool);
    let taken: pg.PoolClient | undefined = await pool.connect();
    const attempts = new Collector<unknown>();
    const inbox = createInbox({ consumer: 'c' });
    return {
      attempts,
      async handle(message) {
        try {
          await inbox.transaction(db, message, () => 1, taken && { statementTimeoutMs: 20 });
          attempts.add(Reflect.get(message, 'attempts'));
        } finally {
          taken?.release();
          taken = undefined;
        }
      },
    };
  }

  it('in a relay', async () => {
    const { handle, attempts } = await starved();
    await fixture.publish({ topic: 't', key: 'k', payload: 0 });
    await fixture.relay({ maxAttempts: 1, onError, publish: { t: handle } }).start();
    expect(await attempts.count(1)).toEqual([0]);
  });

  it('in a group', async () => {
    const { handle, attempts } = await starved();
    const broker = await openBroker();
    await send(broker, ['k']);
    await broker.subscribe(['t'], 'g', handle, { retry: { attempts: 1 } });
    expect(await attempts.count(1)).toEqual([0]);
  });

  it('but work that fails in the inbox does', async () => {
    const { db } = fixture.database;
    const inbox = createInbox({ consumer: 'c' });
    await fixture.publish({ topic: 't', key: 'k', payload: 0 });
    const t = (message: InboxMessage): Promise<unknown> =>
      inbox.transaction(db, message, (tx) => tx.query('select 1 / 0'));
    await fixture.relay({ maxAttempts: 1, onError, publish: { t } }).drain();
    expect(await fixture.outbox.status(db)).toMatchObject({ pending: 0, dead: 1 });
  });
});

it('a relay renews its leases while its handlers hold every connection of the pool', async () => {
  const pool = new pg.Pool({ connectionString: fixture.database.url, max: 1 }).on('error', onError);
  fixture.cleanup(() => pool.end());
  const db = pgDatabase(pool);
  const [holding, over] = [gate(), gate()];
  const t = (): Promise<void> =>
    db.transaction(() => {
      holding.open();
      return over.opened;
    });
  await fixture.publish({ topic: 't', key: 'k', payload: 0 });
  await using relay = createRelay({
    db,
    ...QUICK_HEARTBEATS,
    publishTimeoutMs: LONG_LEASE_MS,
    publish: { t },
  });
  await relay.start();
  await holding.opened;
  const until = async (): Promise<unknown> =>
    (await fixture.database.db.query('select lease_until::text from outbox_relay')).rows;
  const before = await until();
  await expect.poll(until, { timeout: 60_000 }).not.toEqual(before);
  over.open();
});

describe('after a pause beyond its lease, no further handler begins under that lease', () => {
  /** The first call makes the clock jump, as a blocked event loop would, before any timer has run. */
  function pausing(): {
    runtime: Runtime;
    handle: (message: unknown, signal: AbortSignal) => void;
    stale: Collector<boolean>;
  } {
    let pausedMs = 0;
    let first: AbortSignal | undefined;
    const stale = new Collector<boolean>();
    return {
      runtime: { ...systemRuntime, monotonic: () => systemRuntime.monotonic() + pausedMs },
      stale,
      handle(_message, signal) {
        if (first === undefined) {
          first = signal;
          pausedMs = 2 * LONG_LEASE_MS;
        } else stale.add(true);
      },
    };
  }

  it('in a relay', async () => {
    const { runtime, handle, stale } = pausing();
    await fixture.publish(...['a', 'a', 'b', 'b', 'c', 'c'].map((key) => ({ topic: 't', key, payload: 0 })));
    const relay = fixture.relay({
      runtime,
      onError,
      publishTimeoutMs: 4 * LONG_LEASE_MS,
      publish: { t: handle },
    });
    await expect(relay.drain()).rejects.toMatchObject({ code: 'LEASE_LOST' });
    expect(stale.items).toEqual([]);
  });

  it.each(['subscribe', 'subscribeBatch'] as const)('in a group, by %s', async (method) => {
    const { runtime, handle, stale } = pausing();
    const broker = await openBroker(runtime);
    await send(broker, ['a', 'b', 'c', 'd', 'e', 'f']);
    const lost = gate();
    const options = { onError: () => lost.open(), ...(method === 'subscribeBatch' && { maxBatch: 1 }) };
    await broker[method](['t'], 'g', handle, options);
    await lost.opened;
    expect(stale.items).toEqual([]);
  });
});
