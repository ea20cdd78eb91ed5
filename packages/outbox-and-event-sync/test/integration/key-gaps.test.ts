// @tier slow
import {
  createInbox,
  createOutbox,
  type KeyGap,
  memoryBroker,
  type OutgoingMessage,
} from '@quorate/outbox-and-event-sync';
import { describe, expect, it } from 'vitest';
import { useRelaysOn } from '../../../outbox/test/integration/relay-fixture.js';
import { Collector } from '../../../outbox/test/integration/support.js';

describe.each(['postgres', 'mysql', 'sqlite'] as const)('numbered messages on %s', (dialect) => {
  const fixture = useRelaysOn(dialect);
  const outbox = createOutbox({ numbered: true });
  const publish = (...messages: OutgoingMessage[]) =>
    fixture.database.db.transaction((tx) => outbox.publish(tx, messages));
  const message = (payload: number, key = 'k') => ({ topic: 't', key, payload });

  /** Delivers `count` messages through a broker that confirms and drops the payloads `lost`. */
  async function gapsAfter(count: number, lost: readonly unknown[] = []): Promise<KeyGap[]> {
    const gaps: KeyGap[] = [];
    const handled = new Collector();
    const inbox = createInbox({ consumer: 'c', onGap: (gap) => gaps.push(gap) });
    await using broker = memoryBroker();
    await broker.subscribe(['t'], 'c', async (received) => {
      for (let copy = 0; copy < 2; copy++)
        await fixture.database.db.transaction((tx) => inbox.once(tx, received, () => {}));
      handled.add(received);
    });
    await using relay = fixture.relay({
      async publish(messages, signal) {
        await broker.publish(
          messages.filter(({ payload }) => !lost.includes(payload)),
          signal,
        );
        return messages.map(() => 'published');
      },
    });
    await relay.start();
    await handled.count(count);
    return gaps;
  }

  it('the inbox notices messages that a broker confirmed and dropped', async () => {
    await publish(...[1, 2, 3].map((n) => message(n)), message(0, 'other'));
    for (const n of [4, 5, 6]) await publish(message(n));
    expect(await gapsAfter(4, [1, 3, 4])).toEqual([
      { topic: 't', key: 'k', expected: 1, received: 2 },
      { topic: 't', key: 'k', expected: 3, received: 5 },
    ]);
  });

  it('rollbacks, concurrent producers, priorities, delays and deleted counters leave no gap', async () => {
    const { db } = fixture.database;
    await publish(message(0), { ...message(0), deliverAt: new Date('2199-01-01') });
    const rolledBack = db.transaction(async (tx) => {
      await outbox.publish(tx, message(0));
      throw new Error('no');
    });
    await expect(rolledBack).rejects.toThrow('no');
    await Promise.all(Array.from({ length: 10 }, () => publish(message(0))));
    await publish({ ...message(0), priority: 'high' });
    await db.query('delete from outbox_key');
    await publish(message(0));
    expect(await gapsAfter(13)).toEqual([]);
  });

  it('a consumer can refuse a message until the missing one has come', async () => {
    const inbox = createInbox({ consumer: 'c', onGap: () => Promise.reject(new Error('gap')) });
    const take = (n: number) =>
      fixture.database.db.transaction((tx) =>
        inbox.once(tx, { ...message(n), id: `m${n}`, headers: { 'key-sequence': `s:${n}` } }, () => n),
      );
    await expect(take(2)).rejects.toThrow('gap');
    await take(1);
    expect(await take(2)).toEqual({ outcome: 'executed', result: 2 });
  });
});
