// @tier slow
import {
  discardDead,
  listDead,
  type Message,
  outboxEvents,
  redrive,
  type RelayFailedEvent,
  type RelaySettledEvent,
} from '@quorate/outbox';
import { describe, expect, it } from 'vitest';
import { useRelaysOn } from './relay-fixture.js';
import { Collector, gate } from './support.js';

describe.each(['postgres', 'mysql', 'sqlite'] as const)('failures on %s', (dialect) => {
  const fixture = useRelaysOn(dialect);
  const { outbox, publish, relay, events, drained } = fixture;

  it('block their key only, and the key goes on in order when it is tried again', async () => {
    const arrived = new Collector<Message>();
    const othersDone = gate();
    let refusals = 0;
    const settled = events<RelaySettledEvent>(outboxEvents.settled, 'blocked');
    const failed = events<RelayFailedEvent>(outboxEvents.failed, 'blocked');
    await publish(
      ...['1', '2', '3'].flatMap((n) =>
        ['bad', 'good-1', 'good-2'].map((key) => ({ topic: 't', key, payload: n })),
      ),
    );
    const one = relay({
      owner: 'blocked',
      publish: {
        t: async (message) => {
          if (message.key === 'bad' && message.payload === '1' && refusals++ < 3) {
            if (refusals === 3) await othersDone.opened;
            throw new Error('refused');
          }
          arrived.add(message);
          if (arrived.items.length === 6) othersDone.open();
        },
      },
    });
    await one.start();
    await drained(settled);
    expect(arrived.items.slice(0, 6).some(({ key }) => key === 'bad')).toBe(false);
    for (const key of ['bad', 'good-1', 'good-2'])
      expect(arrived.items.filter((message) => message.key === key).map(({ payload }) => payload)).toEqual([
        '1',
        '2',
        '3',
      ]);
    expect(failed.items.map(({ attempts, key }) => [key, attempts])).toEqual([
      ['bad', 1],
      ['bad', 2],
      ['bad', 3],
    ]);
    expect(failed.items[0]?.error).toMatchObject({ message: 'refused' });
  });

  it('are told to the logger: once for an error that many messages share, and with its id for a dead letter', async () => {
    const logged = new Collector<Error>();
    const down = new Error('the broker is down');
    const ids = await publish(
      ...['1', '2', '3'].map((key) => ({ topic: 'order.placed', key, payload: null })),
    );
    const one = relay({
      owner: 'logged',
      maxAttempts: 2,
      logger: { error: (error) => logged.add(error) },
      publish: (messages) => Promise.resolve(messages.map(() => ({ failed: down }))),
    });
    await one.start();
    await logged.until(
      (errors) => errors.filter(({ message }) => message.includes('dead letter')).length === 3,
    );
    const [first, ...rest] = logged.items;
    expect(first).toMatchObject({
      message:
        'BACKGROUND_FAILURE: publishing "order.placed" failed, and will be repeated: the broker is down',
      cause: down,
    });
    for (const id of ids) expect(rest.some(({ message }) => message.includes(`message "${id}"`))).toBe(true);
  });

  it('a poison message becomes a dead letter, its key waits, and a redrive delivers all in order', async () => {
    const arrived = new Collector<Message>();
    let poisonous = true;
    const failed = events<RelayFailedEvent>(outboxEvents.failed, 'poison');
    const settled = events<RelaySettledEvent>(outboxEvents.settled, 'poison');
    const [poison] = await publish(
      { topic: 't', key: 'k', payload: 1 },
      { topic: 't', key: 'k', payload: 2 },
      { topic: 't', key: 'other', payload: 3 },
    );
    const one = relay({
      owner: 'poison',
      maxAttempts: 3,
      publish: (messages) => {
        const stop = new Set<string>();
        return Promise.resolve(
          messages.map((message) => {
            if (stop.has(message.key)) return 'skipped';
            if (message.payload === 1 && poisonous) {
              stop.add(message.key);
              return { failed: new Error('cannot be read') };
            }
            arrived.add(message);
            return 'published';
          }),
        );
      },
    });
    await one.start();
    await failed.until((items) => items.some(({ retryAfterMs }) => retryAfterMs === undefined));
    await arrived.count(1);
    expect(await outbox.status(fixture.database.db)).toMatchObject({ pending: 1, dead: 1, blockedKeys: 1 });
    expect(await listDead(fixture.database.db)).toMatchObject([
      { id: poison, topic: 't', key: 'k', payload: 1, attempts: 3, reason: 'cannot be read' },
    ]);
    expect(await listDead(fixture.database.db, { topic: 'u' })).toEqual([]);
    poisonous = false;
    expect(await redrive(fixture.database.db, [poison ?? ''])).toBe(1);
    expect(await redrive(fixture.database.db, [poison ?? ''])).toBe(0);
    await drained(settled);
    expect(arrived.items.map(({ payload }) => payload)).toEqual([3, 1, 2]);
    expect(await outbox.status(fixture.database.db)).toMatchObject({ pending: 0, dead: 0, blockedKeys: 0 });
  });

  it('a key goes on after a dead letter if asked, and after the dead letter was discarded', async () => {
    const arrived = new Collector<Message>();
    const refuseFirst = (message: Message): void => {
      if (message.payload === 1) throw new Error('never');
      arrived.add(message);
    };
    await publish(...[1, 2].map((payload) => ({ topic: 'go', key: 'k', payload })));
    const settled = events<RelaySettledEvent>(outboxEvents.settled, 'dead');
    const going = relay({
      owner: 'dead',
      maxAttempts: 1,
      afterDead: 'continue-key',
      publish: { go: refuseFirst },
    });
    await going.start();
    await drained(settled);
    expect(arrived.items.map(({ payload }) => payload)).toEqual([2]);
    await going.close();

    const [first] = await publish(...[1, 2].map((payload) => ({ topic: 'wait', key: 'k', payload })));
    const waiting = relay({ owner: 'dead', maxAttempts: 1, publish: { wait: refuseFirst } });
    const failed = events<RelayFailedEvent>(outboxEvents.failed, 'dead');
    await waiting.start();
    await failed.count(1);
    expect(await discardDead(fixture.database.db, [first ?? '', 'unknown'])).toBe(1);
    await drained(settled);
    expect(arrived.items.map(({ payload }) => payload)).toEqual([2, 2]);
  });

  it('pages of dead letters follow their numbers, also from 9 to 10', async () => {
    const ids = await publish(
      ...Array.from({ length: 12 }, (_, n) => ({ topic: `t${n}`, key: 'k', payload: n })),
    );
    const settled = events<RelaySettledEvent>(outboxEvents.settled, 'pages');
    const dead = { failed: 'no', retryAfterMs: Infinity };
    await relay({
      owner: 'pages',
      onError: () => {},
      publish: (all) => Promise.resolve(all.map(() => dead)),
    }).start();
    await drained(settled);
    const first = await listDead(fixture.database.db, { limit: 4 });
    const rest = await listDead(fixture.database.db, first[3] && { after: first[3] });
    expect([...first, ...rest].map(({ id }) => id)).toEqual(ids);
  });

  it('one message that makes the publisher throw does not stop its neighbours', async () => {
    const arrived = new Collector<Message>();
    await publish(
      ...Array.from({ length: 50 }, (_, n) => ({ topic: 't', key: `k${String(n)}`, payload: n })),
    );
    const one = relay({
      maxAttempts: Infinity,
      publish: (messages) => {
        if (messages.some(({ payload }) => payload === 7)) throw new Error('a bug on number 7');
        arrived.add(...messages);
        return Promise.resolve(messages.map(() => 'published' as const));
      },
    });
    await one.start();
    await arrived.count(49);
    expect(arrived.items.some(({ payload }) => payload === 7)).toBe(false);
  });

  it.each([
    ['no array', undefined, /returned undefined for 1 messages/],
    ['too few outcomes', [], /returned 0 outcomes for 1 messages/],
    ['no outcome', ['sent'], /returned "sent" for a message/],
  ])('a publisher that returns %s has failed', async (_, returned, reason) => {
    const failed = events<RelayFailedEvent>(outboxEvents.failed, 'outcomes');
    await publish({ topic: 't', payload: 1 });
    const one = relay({ owner: 'outcomes', publish: () => Promise.resolve(returned as never) });
    await one.start();
    await failed.count(1);
    expect(failed.items[0]?.error).toMatchObject({
      code: 'INVALID_OUTCOME',
      message: expect.stringMatching(reason) as string,
    });
  });

  it('a publisher that hangs is given up after its time, and the others go on meanwhile', async () => {
    const arrived = new Collector<Message>();
    const failed = events<RelayFailedEvent>(outboxEvents.failed, 'hangs');
    await publish({ topic: 't', key: 'hangs', payload: 1 }, { topic: 't', key: 'runs', payload: 2 });
    let signalled: AbortSignal | undefined;
    const one = relay({
      owner: 'hangs',
      publishTimeoutMs: 50,
      publish: {
        t: (message, signal) => {
          arrived.add(message);
          if (message.key !== 'hangs') return;
          signalled ??= signal;
          return new Promise(() => {});
        },
      },
    });
    await one.start();
    await failed.count(1);
    expect(signalled?.reason).toMatchObject({ code: 'DEADLINE_EXCEEDED' });
    expect(String(signalled?.reason)).toContain('the handler of "t" did not finish');
    expect(arrived.items.map(({ key }) => key)).toContain('runs');
    expect(failed.items[0]).toMatchObject({ key: 'hangs', attempts: 1 });
  });
});
