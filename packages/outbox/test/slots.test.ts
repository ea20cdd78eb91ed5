// @tier slow
import { createInbox, createOutbox, createRelay, inboxSchema, listDead } from '@quorate/outbox';
import { relayOn, storesOf } from '@quorate/outbox/internal';
import { QuorateError, sleep } from '@quorate/runtime';
import { migrate } from '@quorate/sql';
import { describe, expect, it, onTestFinished } from 'vitest';
import { virtualDatabase } from './fuzz/virtual-database.js';

const many = (count, topic, more = {}) =>
  Array.from({ length: count }, (_, payload) => ({ topic, payload, ...more }));
const never = () => new Promise(() => undefined);

async function stage() {
  const world = await virtualDatabase(Date.UTC(2027, 0, 1));
  onTestFinished(() => world[Symbol.dispose]());
  const { runtime, db } = world;
  const outbox = createOutbox({ runtime });
  const [errors, begun] = [[], []];
  const create = (publish, options = {}) =>
    createRelay({
      db: world.client({ isCut: false, losesAnswer: false }),
      ...{ runtime, publish, onError: ({ cause }) => errors.push(cause), ...options },
    });
  return {
    ...{ ...world, errors, begun, create },
    /** A handler that takes this long. */
    taking: (ms) => (message) => (begun.push(message), sleep(runtime, ms)),
    publish: (messages) => db.transaction((tx) => outbox.publish(tx, messages)),
    pending: async () => (await outbox.status(db)).pending,
    /** Starts a relay whose topic `out` has a sender. */
    startSender: (out, options) => {
      const stores = storesOf(world.client({ isCut: false, losesAnswer: false }));
      const all = { runtime, publish: { out }, onError: ({ cause }) => errors.push(cause), ...options };
      return relayOn(stores, all, { senders: new Set(['out']) }).start();
    },
    start: async (publish, options) => {
      const relay = create(publish, options);
      await relay.start();
      return relay;
    },
  };
}

describe('a relay takes only what it can start', () => {
  it('so an urgent message gets the next slot, and the backlog stays in the database', async () => {
    const { runtime, start, publish, taking, begun } = await stage();
    await publish(many(200, 'thumbnail', { priority: 'low' }));
    const relay = await start({ thumbnail: taking(1_000) });
    await runtime.advance(500);
    expect(relay.status().inFlight).toBe(16);
    await publish([{ topic: 'thumbnail', payload: 'urgent', priority: 'high' }]);
    await runtime.advance(600);
    expect([begun.length, begun[16].payload]).toEqual([32, 'urgent']);
  });

  it('but reads ahead for quick handlers, so that their slots are never empty', async () => {
    const { runtime, start, publish, taking, begun } = await stage();
    await publish(many(900, 'mail'));
    await start({ mail: taking(20) });
    await runtime.advance(1_010);
    expect(begun).toHaveLength(16 * 51);
  });

  it('so it leaves the permits of a shared limit to other processes', async () => {
    const { runtime, start, publish, taking, begun } = await stage();
    const handlers = { video: { handle: taking(60_000), concurrency: 4, localConcurrency: 2 } };
    await Promise.all([start(handlers), start(handlers)]);
    await runtime.advance(7_000);
    await publish(many(40, 'video'));
    await runtime.advance(220);
    expect(begun).toHaveLength(4);
  });

  it.each([
    ['quick', 10, {}],
    ['slow', 600, {}],
    ['slow and limited', 600, { concurrency: 5 }],
  ])('and topics take turns under a total, beside a %s one', async (_, ms, limits) => {
    const { runtime, start, publish, taking, begun } = await stage();
    await publish([...many(300, 'a'), ...many(20, 'b'), ...many(20, 'c')]);
    const handlers = {
      a: { handle: taking(ms), ...limits },
      b: taking(600),
      c: { handle: taking(600), rateLimit: { limit: 100, perMs: 1_000 } },
    };
    await start(handlers, { concurrency: 1 });
    await runtime.advance(7_500);
    const counts = ['a', 'b', 'c'].map((topic) => begun.filter((one) => one.topic === topic).length);
    expect(Math.min(...counts)).toBeGreaterThanOrEqual(3);
  });

  it('and a drain gets through a backlog that it has given back', async () => {
    const { runtime, create, publish, taking, pending } = await stage();
    await publish(many(40, 'mail'));
    await Promise.all([create({ mail: taking(1_000) }).drain(), runtime.advance(3_100)]);
    expect(await pending()).toBe(0);
  });

  it('and hanging keys with long lines leave room for another topic', async () => {
    const { runtime, start, publish, taking, begun } = await stage();
    await publish(many(60, 'hangs').map((one, n) => ({ ...one, key: `k${n % 4}` })));
    await start({ hangs: never, mail: taking(1) }, { batchSize: 20, maxInFlight: 40 });
    await runtime.advance(500);
    await publish(many(1, 'mail'));
    await runtime.advance(1_500);
    expect(begun).toHaveLength(1);
  });
});

describe('the time limit', () => {
  it('belongs to one message of a key', async () => {
    const { runtime, start, publish, taking, begun, errors } = await stage();
    await publish(many(12, 'invoice', { key: 'customer' }));
    await start({ invoice: taking(400) }, { publishTimeoutMs: 1_000 });
    await runtime.advance(5_000);
    expect([begun.map(({ payload }) => payload), errors]).toEqual([[...Array(12).keys()], []]);
  });

  it('stops while an inbox waits for a connection, and goes on afterwards', async () => {
    const { runtime, db, start, publish, ...world } = await stage();
    await migrate(db, inboxSchema);
    const busy = {
      ...world.client({}),
      transaction: (...args) => sleep(runtime, 5_000).then(() => db.transaction(...args)),
    };
    let abortedAfterMs;
    const handle = async (message, signal) => {
      const from = runtime.now();
      signal.addEventListener('abort', () => (abortedAfterMs = runtime.now() - from));
      await sleep(runtime, 400);
      await createInbox({ consumer: 'c' }).transaction(busy, message, () => undefined, { signal });
      await sleep(runtime, 10_000, { signal });
    };
    await publish(many(1, 'mail'));
    await start({ mail: { handle, timeoutMs: 1_000, maxAttempts: 1 } });
    await runtime.advance(7_000);
    expect(abortedAfterMs).toBe(6_000);
  });

  it('lets one message that hangs every time keep two slots at most', async () => {
    const { runtime, db, start, publish, begun } = await stage();
    await publish(many(1, 'mail'));
    const handle = (message) => (begun.push(message), never());
    await start({ mail: { handle, timeoutMs: 100, maxAttempts: 4 } });
    await runtime.advance(3_000);
    expect(begun).toHaveLength(2);
    expect(await listDead(db)).toMatchObject([
      { attempts: 4, reason: expect.stringContaining('HANDLER_KEEPS_SLOT') },
    ]);
  });
});

describe('a handler that blocks the event loop for longer than the lease', () => {
  /** The clocks jump, and no timer runs meanwhile. */
  async function blocking() {
    const world = await stage();
    const { runtime, sqlite } = world;
    let blockedMs = 0;
    sqlite.function('unixepoch', { varargs: true }, () => (runtime.now() + blockedMs + 0.1) / 1_000);
    const block = () => void (blockedMs += 12_000);
    return {
      ...world,
      block,
      options: { runtime: { ...runtime, monotonic: () => runtime.monotonic() + blockedMs } },
    };
  }

  it('keeps its signal and its success if nobody has taken over', async () => {
    const { runtime, start, publish, pending, block, options, errors } = await blocking();
    const signals = [];
    const render = async (_, signal) => {
      signals.push(signal);
      block();
      await sleep(runtime, 11_000);
    };
    await publish(many(1, 'render'));
    await start({ render: { handle: render, maxAttempts: 1 } }, options);
    await runtime.advance(25_000);
    expect([signals.map(({ aborted }) => aborted), await pending()]).toEqual([[false], 0]);
    expect(errors).toMatchObject([{ code: 'PROCESS_PAUSED' }]);
  });

  it('is aborted if somebody has, and uses an attempt after three times', async () => {
    const { runtime, db, sqlite, start, publish, block, options } = await blocking();
    const signals = [];
    const render = async (_, signal) => {
      signals.push(signal);
      block();
      sqlite.exec('update outbox_partition set fence = fence + 1');
      await sleep(runtime, 11_000, { signal });
    };
    await publish(many(1, 'render'));
    await start({ render: { handle: render, maxAttempts: 1 } }, options);
    await runtime.advance(40_000);
    expect(signals).toMatchObject(Array(3).fill({ reason: { code: 'LEASE_LOST' } }));
    expect(await listDead(db)).toMatchObject([{ reason: expect.stringContaining('PROCESS_PAUSED') }]);
  });
});

describe('a sender to a broker', () => {
  const sender = (handle) => ({
    ...{ handle, maxAttempts: Infinity, localConcurrency: 256 },
    backoff: { minMs: 1_000, maxMs: 1_000, jitter: 'none' },
  });

  it.each([undefined, 256])('has slots of its own beside the total: %s', async (localConcurrency) => {
    const { runtime, startSender, publish, taking, begun } = await stage();
    await publish(many(300, 'out'));
    await startSender({ ...sender(taking(1_000)), localConcurrency }, { concurrency: 1 });
    await runtime.advance(500);
    expect(begun).toHaveLength(localConcurrency ?? 16);
  });

  it.each([40, 400])(
    'makes one attempt for each pause while nobody subscribes and %i wait',
    async (count) => {
      const { runtime, startSender, publish, pending, begun } = await stage();
      let hasSubscriber = false;
      const send = (message) => {
        begun.push(message);
        if (!hasSubscriber) throw new QuorateError('NO_SUBSCRIBER', 'nobody waits');
      };
      await publish(many(count, 'out'));
      await startSender(sender(send));
      await runtime.advance(500);
      begun.length = 0;
      await runtime.advance(5_000);
      expect([4, 5]).toContain(begun.length);
      hasSubscriber = true;
      await runtime.advance(2_000);
      expect(await pending()).toBe(0);
    },
  );
});

it('refuses a localConcurrency that it cannot honour', async () => {
  const { create } = await stage();
  expect(() => create({ mail: { handle: never, localConcurrency: 0 } })).toThrow(
    'publish["mail"].localConcurrency must be',
  );
  const relay = create({ mail: never });
  expect(() => relay.setLocalConcurrency('post', 1)).toThrow(/topic must be a topic for which/);
  expect(() => relay.setLocalConcurrency('mail', 1.5)).toThrow(/localConcurrency must be an integer/);
});
