// @tier slow
// The statements behind the options of topics, in each dialect. The rules are tested in virtual time, in ../topic-options.test.ts.
import { discardDead, RetryAfterError, type TopicMessage } from '@quorate/outbox';
import { systemRuntime } from '@quorate/runtime';
import { describe, expect, it } from 'vitest';
import { useRelaysOn } from './relay-fixture.js';
import { Collector, gate, QUICK_HEARTBEATS } from './support.js';

type Received = TopicMessage<string, unknown>;

const HOUR = 3_600_000;
const tenant = ({ payload }: Received) => (payload as { tenant: string }).tenant;
const of = (name: string, count: number) =>
  Array.from({ length: count }, () => ({ topic: 'mail', payload: { tenant: name } }));

describe.each(['postgres', 'mysql', 'sqlite'] as const)('options of topics on %s', (dialect) => {
  const fixture = useRelaysOn(dialect);
  const count = async (table: string) =>
    Number((await fixture.database.db.query(`select count(*) as n from ${table}`)).rows[0]?.['n']);

  it('keep concurrency firm over two relays, in total and for each tenant, and keys in order', async () => {
    const running: string[] = [];
    const peaks = { total: 0, tenant: 0 };
    const done = new Collector<Received>();
    const full = gate();
    const mail = {
      concurrency: [3, { limit: 2, key: tenant }],
      async handle(message: Received) {
        peaks.total = Math.max(peaks.total, running.push(tenant(message)));
        peaks.tenant = Math.max(peaks.tenant, running.filter((name) => name === tenant(message)).length);
        if (running.length === 3) full.open();
        await full.opened;
        await fixture.database.db.query('select 1');
        running.splice(running.indexOf(tenant(message)), 1);
        done.add(message);
      },
    };
    await fixture.publish(
      ...of('big', 20),
      ...of('big', 4).map((one) => ({ ...one, key: 'k' })),
      ...of('small', 1),
    );
    for (const owner of ['one', 'two'])
      await fixture.relay({ ...QUICK_HEARTBEATS, owner, publish: { mail } }).start();
    await done.count(25);
    expect(peaks).toEqual({ total: 3, tenant: 2 });
    const ofKey = done.items.filter(({ key }) => key === 'k').map(({ seq }) => seq);
    expect(ofKey).toEqual(ofKey.toSorted((a, b) => a - b));
  });

  it('keep a rate limit from one drain to the next, and leave other topics alone', async () => {
    const seen: string[] = [];
    const handle = (message: Received) =>
      void seen.push(message.topic === 'mail' ? tenant(message) : 'other');
    const rateLimit = [
      { limit: 2, perMs: HOUR, key: tenant },
      { limit: 5, perMs: HOUR },
    ];
    const drain = () =>
      fixture.relay({ batchSize: 4, publish: { mail: { handle, rateLimit }, other: handle } }).drain();
    await fixture.publish(...of('big', 80), ...of('small', 1), { topic: 'other', payload: {} });
    await drain();
    expect(seen.toSorted()).toEqual(['big', 'big', 'other', 'small']);
    await fixture.publish(...of('b', 1), ...of('c', 1), ...of('d', 1));
    await drain();
    expect(seen).toHaveLength(6);
    expect(await fixture.outbox.status(fixture.database.db)).toMatchObject({
      pending: 79,
      blockedKeys: 0,
      dead: 0,
    });
  });

  it('pause a topic for other relays too, until it is resumed', async () => {
    const seen: string[] = [];
    const handle = ({ topic }: Received) => void seen.push(topic);
    const [one, other] = [1, 2].map(() => fixture.relay({ publish: { mäil: handle, other: handle } }));
    await one?.topics.pause('mäil');
    await one?.topics.pause('mäil');
    await fixture.publish({ topic: 'mäil', payload: 1 }, { topic: 'other', payload: 2 });
    await other?.drain();
    expect([seen, await other?.topics.paused()]).toEqual([['other'], ['mäil']]);
    await one?.topics.resume('mäil');
    await other?.drain();
    expect(seen).toEqual(['other', 'mäil']);
  });

  it('leave no work for a drain while messages are paused or wait for a limit, and name the next slot', async () => {
    const limits = { timeoutMs: HOUR };
    const batches = fixture.relay({
      publish: (messages) => Promise.resolve(messages.map(() => 'published')),
    });
    await batches.topics.pause('held');
    await fixture.publish({ topic: 'held', payload: 1 });
    expect(await batches.drain(limits)).toEqual({ workLeft: false, nextDueAt: undefined });
    const handle = () => undefined;
    const rateLimit = { name: 'hourly', limit: 1, perMs: HOUR };
    const relay = fixture.relay({ publish: { held: handle, mail: { handle, rateLimit } } });
    await fixture.publish(...of('a', 2));
    const begunAt = systemRuntime.now();
    const { workLeft, nextDueAt } = await relay.drain(limits);
    expect([workLeft, Math.round((Number(nextDueAt) - begunAt) / HOUR)]).toEqual([false, 1]);
  });

  it('replace messages that wait, are scheduled or have failed by the latest with their dedupe key', async () => {
    const seen: unknown[] = [];
    const handle = ({ payload }: Received) => {
      seen.push(payload);
      if (payload === 'failed') throw new RetryAfterError(HOUR);
    };
    const relay = fixture.relay({ publish: { index: handle, other: handle }, onError: () => undefined });
    const message = (payload: string, more = {}) => ({ topic: 'index', dedupeKey: 'doc', payload, ...more });
    await fixture.publish(message('failed'));
    await relay.drain();
    await fixture.publish(
      message('scheduled', { deliverAt: systemRuntime.now() + HOUR }),
      message('waiting'),
    );
    await fixture.publish(
      message('latest'),
      message('topic', { topic: 'other' }),
      message('key', { dedupeKey: 'x' }),
    );
    await relay.drain();
    const { db } = fixture.database;
    await db.query('delete from outbox_key_block');
    await db.query(`update outbox_scheduled set deliver_at = ${dialect === 'postgres' ? `'epoch'` : '0'}`);
    await relay.drain();
    expect(seen.sort()).toEqual(['failed', 'key', 'latest', 'topic']);
    expect(await Promise.all(['outbox_message', 'outbox_scheduled', 'outbox_dedupe'].map(count))).toEqual([
      0, 0, 0,
    ]);
  });

  it.each([1, 10])(
    'deliver the latest message of an id whose rows have no token, in pages of %i',
    async (batchSize) => {
      const seen: unknown[] = [];
      const id = '0f8fad5b-d9cb-469f-a165-70867728950e';
      for (const payload of [1, 2, 3])
        await fixture.publish({ topic: 'index', id, key: 'k', dedupeKey: 'doc', payload });
      await fixture.database.db.query(`update outbox_dedupe set token = ''`);
      const index = ({ payload }: Received) => void seen.push(payload);
      await fixture.relay({ batchSize, publish: { index }, onError: () => undefined }).drain();
      expect([seen.at(-1), await count('outbox_dedupe')]).toEqual([3, 0]);
    },
  );

  it('delete the ids of onceForMs whose time is over', async () => {
    await fixture.publish(
      ...[1, HOUR].map((onceForMs) => ({ topic: 'mail', id: `${onceForMs}`, onceForMs, payload: 1 })),
    );
    await fixture.database.db.query('update outbox_once set until = until - 1000');
    await fixture.relay({ publish: { mail: () => undefined } }).drain();
    expect(await count('outbox_once')).toBe(1);
  });

  it('forget the dedupe key of a dead letter that is discarded', async () => {
    const ids = await fixture.publish({ topic: 'index', dedupeKey: 'doc', payload: 1 });
    const index = () => Promise.reject(new Error('no'));
    await fixture.relay({ publish: { index }, maxAttempts: 1, onError: () => undefined }).drain();
    expect(await count('outbox_dedupe')).toBe(1);
    expect(await discardDead(fixture.database.db, ids)).toBe(1);
    expect(await count('outbox_dedupe')).toBe(0);
  });

  it.skipIf(dialect === 'sqlite')(
    'neither wait for nor drop the message of a transaction that is open',
    async () => {
      const seen: unknown[] = [];
      const relay = fixture.relay({ publish: { index: ({ payload }) => void seen.push(payload) } });
      const message = (payload: string) => ({ topic: 'index', dedupeKey: 'doc', payload });
      await fixture.database.db.transaction(async (tx) => {
        await fixture.outbox.publish(tx, message('committed last'));
        await fixture.publish(message('replaced'), message('committed first'));
        await relay.drain();
      });
      await relay.drain();
      expect(seen).toEqual(['committed first', 'committed last']);
    },
  );
});
