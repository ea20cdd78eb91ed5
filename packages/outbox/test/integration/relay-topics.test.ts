// @tier slow
import { type Message, outboxEvents, type RelaySettledEvent } from '@quorate/outbox';
import { abortable } from '@quorate/runtime';
import { describe, expect, it } from 'vitest';
import { ClaimStore } from '../../src/relay/leases/claims.js';
import { useRelaysOn } from './relay-fixture.js';
import { Collector, gate, LONG_LEASE_MS, QUICK_HEARTBEATS } from './support.js';

const numbers = (count: number, from = 0) => Array.from({ length: count }, (_, n) => from + n);

describe.each(['postgres', 'mysql', 'sqlite'] as const)('relays with different topics, on %s', (dialect) => {
  const fixture = useRelaysOn(dialect);
  const { outbox, publish, relay } = fixture;
  const status = () => outbox.status(fixture.database.db);

  it('each gets its own, once and in order, while relays come and go and a handler of another topic hangs', async () => {
    const seen = new Collector<Message>();
    const take = (message: Message) => {
      seen.add(message);
    };
    const round = (n: number) =>
      publish(
        ...['a', 'b', 'c'].flatMap((topic) => numbers(12).map((k) => ({ topic, key: `k${k}`, payload: n }))),
      );
    const [hangs, ends] = [gate(), gate()];
    const rest = new Set<string>();
    const first = relay({ ...QUICK_HEARTBEATS, publish: { a: take } });
    const second = relay({
      ...QUICK_HEARTBEATS,
      publish: { b: take, slow: () => (hangs.open(), ends.opened) },
    });
    const third = relay({ ...QUICK_HEARTBEATS, publish: { a: take, c: take } });
    const all = relay({
      ...QUICK_HEARTBEATS,
      publish: (messages) =>
        Promise.resolve(
          messages.map((one) => {
            rest.add(one.topic);
            take(one);
            return 'published';
          }),
        ),
    });
    await round(0);
    await first.start();
    await second.start();
    await seen.count(24);
    expect(await status()).toMatchObject({ unhandledTopics: ['c'] });

    await publish({ topic: 'slow', key: 'hangs', payload: 0 });
    await hangs.opened;
    await round(1);
    await third.start();
    await round(2);
    await all.start();
    await first.close();
    await round(3);
    await seen.count(4 * 36);
    expect([...rest]).toEqual([]);
    await third.close();
    await round(4);
    await seen.count(5 * 36);
    expect([...rest].sort()).toEqual(['a', 'c']);

    ends.open();
    await second.close();
    await round(5);
    await seen.count(6 * 36);
    await all.drain();
    for (const topic of ['a', 'b', 'c'])
      for (const k of numbers(12)) {
        const own = seen.items.filter((one) => one.topic === topic && one.key === `k${k}`);
        expect(own.map(({ payload }) => payload)).toEqual(numbers(6));
      }
    expect(await status()).toMatchObject({ pending: 0, dead: 0, unhandledTopics: [] });
  });

  it('a claim keeps out overlapping claims and whole leases, until it is released or has run out', async () => {
    const { db } = fixture.database;
    const { signal } = new AbortController();
    const never = dialect === 'postgres' ? `'infinity'` : '9000000000000';
    await db.query(`insert into outbox_relay (owner, lease_until) values ('x', ${never}), ('y', ${never})`);
    const [x, y] = ['x', 'y'].map((owner) => new ClaimStore({ db, owner, leaseMs: LONG_LEASE_MS })) as [
      ClaimStore,
      ClaimStore,
    ];
    const only = (...topics: string[]) => new Map([[0, { only: topics, without: [] }]]);
    const ofX = await x.take(only('a'), signal);
    expect(await y.take(only('a', 'b'), signal)).toEqual([]);
    await y.release(await y.take(only('b'), signal));
    expect(await x.renew(ofX, signal)).toEqual(ofX);

    // Beside relays with the same topics, it takes whole partitions.
    await db.query(`insert into outbox_relay_topics (owner, topics) values ('x', '["a"]'), ('y', '["a"]')`);
    const whole = relay({ publish: { a: () => {} } });
    await whole.start();
    expect(whole.status().partitions).toEqual([1, 2, 3]);
    expect(await y.take(new Map([[1, { only: ['b'], without: [] }]]), signal)).toEqual([]);

    await db.query('update outbox_claim set lease_until = 0');
    const ofY = await y.take(only('a'), signal);
    expect([ofY.length, await x.renew(ofX, signal)]).toEqual([1, []]);
    await x.release(ofX);
    expect(await status()).toMatchObject({ leasedPartitions: 4 });
    await y.release(ofY);
    expect(await status()).toMatchObject({ leasedPartitions: 3 });
  });

  it('a relay whose claim has run out and was taken changes nothing', async () => {
    const { db } = fixture.database;
    await relay({ ...QUICK_HEARTBEATS, publish: { b: () => {} } }).start();
    const settled = fixture.events<RelaySettledEvent>(outboxEvents.settled, 'stale');
    const [begun, fails] = [gate<number>(), gate()];
    await relay({
      ...QUICK_HEARTBEATS,
      owner: 'stale',
      maxAttempts: 1,
      onError: () => {},
      publish: async ([first], signal) => {
        if (settled.items.length > 0) await abortable(new Promise(() => {}), signal);
        begun.open(first?.partition ?? -1);
        await fails.opened;
        return [{ failed: new Error('too late') }];
      },
    }).start();
    await publish({ topic: 'a', key: 'k', payload: 0 });
    const partition = await begun.opened;
    await db.transaction((tx) =>
      tx.query(
        `update outbox_claim set owner = 'thief' where owner like 'stale-%' and partition_number = ${partition}`,
      ),
    );
    fails.open();
    await settled.count(1);
    expect(await status()).toMatchObject({ pending: 1, dead: 0 });
  });

  it('a handler that is added to a running relay gets its topic', async () => {
    const handlers: Record<string, () => void> = { a: () => {} };
    const one = relay({ ...QUICK_HEARTBEATS, publish: handlers });
    await one.start();
    await publish({ topic: 'b', payload: 0 });
    handlers['b'] = () => {};
    await one.drain();
    expect(await status()).toMatchObject({ pending: 0, dead: 0 });
  });

  it('a drain gets its topics beside a running relay with others, and leaves the rest', async () => {
    await relay({ ...QUICK_HEARTBEATS, publish: { a: () => {} } }).start();
    await publish(...numbers(20).map((n) => ({ topic: 'b', payload: n })), { topic: 'toString', payload: 0 });
    let handled = 0;
    await relay({ publish: { b: () => handled++ } }).drain();
    expect(handled).toBe(20);
    expect(await status()).toMatchObject({
      pending: 1,
      dead: 0,
      blockedKeys: 0,
      unhandledTopics: ['toString'],
    });
  });
});
