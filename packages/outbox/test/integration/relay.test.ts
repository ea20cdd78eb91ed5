// @tier slow
import { spawnSync } from 'node:child_process';
import {
  createRelay,
  LeaseLostError,
  type Message,
  outboxEvents,
  outboxSchema,
  type RelayErrorEvent,
  type RelayLeasesEvent,
  type RelaySettledEvent,
  RelayStateError,
} from '@quorate/outbox';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { migrate } from '@quorate/sql';
import { pgDatabase, pgListener } from '@quorate/sql/pg';
import { isolated } from '@quorate/testing';
import pg from 'pg';
import { describe, expect, it } from 'vitest';
import { processIdentity } from '../../src/relay/leases/process-identity.js';
import { useRelays } from './relay-fixture.js';
import { Collector, gate, QUICK_HEARTBEATS, stealPartitions } from './support.js';

const fixture = useRelays();
const { outbox, publish, relay, events, drained, cleanup } = fixture;

describe('leases', () => {
  it('a relay whose fence was passed changes nothing any more, and its publisher is told', async () => {
    const settled = events<RelaySettledEvent>(outboxEvents.settled, 'stale');
    const handed = gate<AbortSignal>();
    const finish = gate();
    await publish({ topic: 't', key: 'k', payload: 1 });
    const stale = relay({
      owner: 'stale',
      ...QUICK_HEARTBEATS,
      publish: async (messages, signal) => {
        handed.open(signal);
        await finish.opened;
        return messages.map(() => 'published' as const);
      },
    });
    await stale.start();
    const signal = await handed.opened;
    await stealPartitions(fixture.database.db);
    // The next heartbeat notices. The publisher's late success must not delete messages that the thief has to publish.
    await expect.poll(() => signal.aborted).toBe(true);
    expect(signal.reason).toBeInstanceOf(LeaseLostError);
    finish.open();
    await settled.count(1);
    expect(await outbox.status(fixture.database.db)).toMatchObject({ pending: 1 });
    expect(stale.status().partitions).toEqual([]);
  });

  it('an acknowledgement under an old fence deletes nothing, and a failure under it blocks nothing', async () => {
    const settled = events<RelaySettledEvent>(outboxEvents.settled, 'late');
    const handed = gate();
    const finish = gate();
    await publish({ topic: 't', key: 'a', payload: 1 }, { topic: 't', key: 'b', payload: 2 });
    const late = relay({
      owner: 'late',
      publish: async (messages) => {
        handed.open();
        await finish.opened;
        return messages.map(({ key }) => (key === 'a' ? 'published' : { failed: 'x' }));
      },
    });
    await late.start();
    await handed.opened;
    await stealPartitions(fixture.database.db);
    finish.open();
    await settled.count(1);
    expect(settled.items[0]).toMatchObject({ fenced: 2 });
    expect(await outbox.status(fixture.database.db)).toMatchObject({ pending: 2, blockedKeys: 0 });
  });

  it('two relays share the partitions fairly, and one takes all again when the other closes', async () => {
    const changes = new Collector<RelayLeasesEvent>();
    cleanup(outboxEvents.leases.subscribe((event) => changes.add(event)));
    const publisher = (messages: readonly Message[]) =>
      Promise.resolve(messages.map(() => 'published' as const));
    const a = relay({ ...QUICK_HEARTBEATS, publish: publisher });
    const b = relay({ ...QUICK_HEARTBEATS, publish: publisher });
    await a.start();
    expect(a.status().partitions).toHaveLength(8);
    await b.start();
    await changes.until(() => b.status().partitions.length === 4);
    expect(a.status().partitions).toHaveLength(4);
    expect(new Set([...a.status().partitions, ...b.status().partitions]).size).toBe(8);
    await a.close();
    await changes.until(() => b.status().partitions.length === 8);
    expect(await outbox.status(fixture.database.db)).toMatchObject({
      relays: [b.status().owner],
      leasedPartitions: 8,
    });
  });

  it('a partition is not given up while its messages are in flight', async () => {
    const changes = new Collector<RelayLeasesEvent>();
    cleanup(outboxEvents.leases.subscribe((event) => changes.add(event)));
    const handed = gate<number>();
    const finish = gate();
    const { runtime } = QUICK_HEARTBEATS;
    const a = relay({
      ...QUICK_HEARTBEATS,
      runtime: {
        ...runtime,
        // After a quarter of a second the partitions would go without their running keys. That must not race with the heartbeats.
        setTimer: (delayMs, ...rest) =>
          runtime.setTimer(delayMs > 150 && delayMs <= 250 ? 600_000 : delayMs, ...rest),
      },
      publish: async (messages) => {
        handed.open(messages[0]?.partition ?? -1);
        await finish.opened;
        return messages.map(() => 'published' as const);
      },
    });
    const taken: Message[] = [];
    const b = relay({
      ...QUICK_HEARTBEATS,
      publish: (messages) => Promise.resolve(messages.map((message) => (taken.push(message), 'published'))),
    });
    // Only some keys are in partitions that the second relay is to get; publish for all of them.
    await publish(
      ...Array.from({ length: 40 }, (_, n) => ({ topic: 't', key: `k${String(n)}`, payload: n })),
    );
    await a.start();
    await handed.opened;
    await b.start();
    // Of three more heartbeats, the second has seen the other relay and is over.
    const beats = new Set<unknown>();
    const lease = 'select lease_until::text from outbox_relay where owner = $1';
    await expect
      .poll(async () => {
        const { rows } = await fixture.database.db.query(lease, [a.status().owner]);
        return beats.add(rows[0]?.['lease_until']).size;
      })
      .toBeGreaterThan(3);
    expect(a.status().partitions).toHaveLength(8);
    finish.open();
    await changes.until(() => b.status().partitions.length === 4);
    expect(taken).toEqual([]);
  });
});

describe('life cycle', () => {
  it('close waits for what is under way, acknowledges it and gives the leases up at once', async () => {
    const handed = gate();
    const finish = gate();
    await publish({ topic: 't', payload: 1 });
    const one = relay({
      publish: async (messages) => {
        handed.open();
        await finish.opened;
        return messages.map(() => 'published' as const);
      },
    });
    await one.start();
    await handed.opened;
    const closing = one.close();
    expect(one.status().state).toBe('closing');
    finish.open();
    await closing;
    expect(one.status()).toMatchObject({ state: 'closed', inFlight: 0, partitions: [] });
    expect(await outbox.status(fixture.database.db)).toMatchObject({
      pending: 0,
      leasedPartitions: 0,
      relays: [],
    });
    await one.close();
    await expect(one.start()).rejects.toThrow(RelayStateError);
  });

  it('close gives up on a publisher that does not end, and leaves its messages to the next relay', async () => {
    const handed = gate<AbortSignal>();
    await publish({ topic: 't', payload: 1 });
    // On the real clock, a close also gives up on a database that takes more than a second.
    const runtime = createVirtualRuntime();
    const one = relay({
      runtime,
      publish: (_, signal) => {
        handed.open(signal);
        return new Promise(() => {});
      },
    });
    await one.start();
    const signal = await handed.opened;
    await Promise.all([one.close({ drainMs: 10 }), runtime.advance(10)]);
    expect(signal.reason).toMatchObject({ code: 'RELAY_CLOSED' });
    expect(await outbox.status(fixture.database.db)).toMatchObject({
      pending: 1,
      leasedPartitions: 0,
      blockedKeys: 0,
    });
  });

  it('never has more in flight than allowed, however slow the publisher is', async () => {
    const most = { inFlight: 0 };
    await publish(
      ...Array.from({ length: 300 }, (_, n) => ({ topic: 't', key: `k${String(n)}`, payload: n })),
    );
    const settled = events<RelaySettledEvent>(outboxEvents.settled, 'bounded');
    const one = relay({
      owner: 'bounded',
      batchSize: 10,
      maxInFlight: 25,
      concurrency: 3,
      publish: (messages) => {
        expect(messages.length).toBeLessThanOrEqual(10);
        most.inFlight = Math.max(most.inFlight, one.status().inFlight);
        return Promise.resolve(messages.map(() => 'published' as const));
      },
    });
    await one.start();
    await drained(settled);
    await one.close();
    expect(most.inFlight).toBeGreaterThan(0);
    expect(most.inFlight).toBeLessThanOrEqual(25);
    expect(settled.items.reduce((sum, { published }) => sum + published, 0)).toBe(300);
  });

  it('hands nothing over while it is paused, and goes on after that', async () => {
    const arrived = new Collector<unknown>();
    const one = relay({ publish: { t: ({ payload }) => arrived.add(payload) } });
    one.pause();
    await one.start();
    expect(one.status().state).toBe('paused');
    await publish({ topic: 't', payload: 1 });
    one.wake();
    // A second relay would have had its turn by now: it looks as often, and finds the partitions taken.
    const other = relay({ publish: { t: () => {} } });
    await other.start();
    await other.close();
    expect(arrived.items).toEqual([]);
    one.resume();
    await arrived.count(1);
    expect(one.status().state).toBe('running');
  });

  it('wakes up for a hint instead of waiting for the next look', async () => {
    const arrived = new Collector<Message>();
    const one = relay({ runtime: createVirtualRuntime(), publish: { t: (message) => arrived.add(message) } });
    await one.start();
    // Its clock stands still, so it never polls.
    for (let n = 1; n <= 3; n++) {
      await publish({ topic: 't', payload: n });
      one.wake();
      await arrived.count(n);
    }
  });

  it('wakes up when a transaction of another process commits', async () => {
    const arrived = new Collector<Message>();
    const listener = pgListener(fixture.database.pool);
    cleanup(() => listener.close());
    const one = relay({
      runtime: createVirtualRuntime(),
      publish: { t: (message) => arrived.add(message) },
      listener,
    });
    await one.start();
    // Its clock stands still, so it never polls, and nobody calls `wake`.
    for (let n = 1; n <= 3; n++) {
      await publish({ topic: 't', payload: n });
      await arrived.count(n);
    }
    await one.close();
  });

  it('takes over at once from a relay whose process on this machine has ended', async () => {
    const arrived = new Collector<Message>();
    const { db } = fixture.database;
    const { pid } = spawnSync(process.execPath, ['--version']);
    const ended = processIdentity()?.replace(/\d+$/, String(pid));
    await db.query(`insert into outbox_relay values ('killed', 'infinity', $1), ('alive', now(), $2)`, [
      ended,
      processIdentity(),
    ]);
    await db.query(`update outbox_partition set owner = 'killed', lease_until = 'infinity'`);
    await publish({ topic: 't', payload: 1 });
    await relay({ publish: { t: (message) => arrived.add(message) } }).start();
    await arrived.count(1);
    const { rows } = await db.query(`select owner from outbox_relay where owner in ('killed', 'alive')`);
    expect(rows).toEqual([{ owner: 'alive' }]);
  });

  it('runs without notifications when they cannot be had, and says so', async () => {
    const errors = events<RelayErrorEvent>(outboxEvents.error, 'deaf');
    const arrived = new Collector<Message>();
    const one = relay({
      owner: 'deaf',
      publish: { t: (message) => arrived.add(message) },
      listener: { listen: () => Promise.reject(new Error('no LISTEN through this pooler')) },
    });
    await one.start();
    await publish({ topic: 't', payload: 1 });
    await arrived.count(1);
    await errors.count(1);
    expect(errors.items).toMatchObject([{ during: 'listen' }]);
  });

  it('goes on after the database was killed and started again', async () => {
    const server = await isolated('postgres');
    cleanup(() => server.stop());
    const pool = new pg.Pool({ connectionString: server.url });
    cleanup(() => pool.end());
    pool.on('error', () => {});
    const db = pgDatabase(pool);
    await migrate(db, outboxSchema);
    const errors = events<RelayErrorEvent>(outboxEvents.error, 'restarted');
    const arrived = new Collector<Message>();
    const one = createRelay({
      db,
      owner: 'restarted',
      ...QUICK_HEARTBEATS,
      publish: { t: (message) => arrived.add(message) },
    });
    cleanup(() => one.close({ drainMs: 0 }));
    await one.start();
    await db.transaction((tx) => outbox.publish(tx, { topic: 't', payload: 'before' }));
    await arrived.count(1);
    await server.kill();
    await errors.count(1);
    await server.restart();
    await db.transaction((tx) => outbox.publish(tx, { topic: 't', payload: 'after' }));
    await arrived.until((items) => items.some(({ payload }) => payload === 'after'));
  });
});
