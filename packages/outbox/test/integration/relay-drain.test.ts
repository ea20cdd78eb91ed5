// @tier slow
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { describe, expect, it } from 'vitest';
import { useRelays, useRelaysOn } from './relay-fixture.js';
import { gate } from './support.js';

describe.each(['postgres', 'mysql', 'sqlite'] as const)('drain, on %s', (dialect) => {
  const fixture = useRelaysOn(dialect);
  const { outbox, publish, relay } = fixture;

  it('publishes what is due while time stands still, holds nothing afterwards, and can be repeated', async () => {
    const seen: unknown[] = [];
    const one = relay({
      runtime: createVirtualRuntime(),
      batchSize: 2,
      onError: () => {},
      backoff: { minMs: 3_600_000, maxMs: 3_600_000, jitter: 'none' },
      publish: {
        t: ({ payload }) => void seen.push(payload),
        chain: () => publish({ topic: 't', key: 'k', payload: 'follows' }),
        bad: () => Promise.reject(new Error('no')),
      },
    });
    await publish(
      ...[1, 2, 3].map((payload) => ({ topic: 't', key: 'k', payload })),
      { topic: 'chain', payload: 0 },
      { topic: 'bad', key: 'b', payload: 0 },
      { topic: 't', key: 'k', payload: 'later', deliverAt: new Date('2199-01-01') },
    );
    await Promise.all([one.drain(), one.drain()]);
    expect(seen).toEqual([1, 2, 3, 'follows']);
    expect(await outbox.status(fixture.database.db)).toMatchObject({
      pending: 1,
      scheduled: 1,
      blockedKeys: 1,
      leasedPartitions: 0,
      relays: [],
    });

    await fixture.database.db.query(`update outbox_scheduled set deliver_at = created_at`);
    await one.drain();
    expect(seen.slice(4)).toEqual(['later']);

    await one.start();
    await publish({ topic: 't', key: 'k', payload: 'started' });
    await one.drain();
    expect([seen.slice(5), one.status().partitions.length]).toEqual([['started'], 8]);
  });

  it('rejects when the relay closes meanwhile, and when its verdicts cannot be written', async () => {
    const { db } = fixture.database;
    await publish({ topic: 't', payload: 0 });
    const begun = gate();
    const closing = relay({ publish: { t: () => (begun.open(), new Promise(() => {})) } });
    const cut = closing.drain().catch((error: unknown) => error);
    await begun.opened;
    await closing.close({ drainMs: 0 });
    expect(await cut).toMatchObject({ code: 'RELAY_STATE' });
    await expect(closing.drain()).rejects.toMatchObject({ code: 'RELAY_STATE' });

    await db.query('update outbox_partition set owner = null');
    await db.query('drop table outbox_published');
    const unwritable = relay({ keepPublishedMs: 1, onError: () => {}, publish: { t: () => {} } });
    await expect(unwritable.drain()).rejects.toThrow('outbox_published');
    expect(await outbox.status(db)).toMatchObject({ pending: 1, leasedPartitions: 0 });
  });
});

describe('a drain that waits for the database', () => {
  const fixture = useRelays();

  it('says that the relay has closed, and not that its statement was cut off', async () => {
    const { db } = fixture.database;
    const closing = fixture.relay({ onError: () => {}, publish: { t: () => {} } });
    await db.transaction(async (tx) => {
      await tx.query('lock table outbox_partition');
      const cut = closing.drain().catch((error: unknown) => error);
      const waiting = `select from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock'`;
      await expect.poll(() => db.query(waiting)).toMatchObject({ rowCount: 1 });
      await closing.close({ drainMs: 0 });
      expect(await cut).toMatchObject({ code: 'RELAY_STATE' });
    });
  });
});
