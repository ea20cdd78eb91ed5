/**
 * Checks that every broker must pass, ours or yours.
 *
 * @packageDocumentation
 */
import type { ReceivedMessage, Subscription } from '@quorate/brokers';
import { abortable, deferred, optionNames, retry, systemRuntime } from '@quorate/runtime';
import { strict as assert } from 'node:assert';
import { type Check, type ConformancePlace, Context, Inbox, QUICK } from './context.js';
import { fullServerCheck } from './full-server.js';
import { groupChecks } from './groups.js';
import { memberChecks } from './members.js';

export type { ConformancePlace };

/** The two functions that the kit needs of a test runner; those of `node:test`, Vitest, Jest and Mocha fit. */
export interface ConformanceRunner {
  describe(name: string, define: () => void): void;
  it(name: string, run: () => Promise<void>): void;
}

/** Options of {@link conformance}. */
export interface ConformanceOptions {
  /** The name under which the checks are listed. */
  readonly name: string;
  /**
   * The server of one check. `alone` asks for one that the check may kill, and `cluster` for several. A check without `faults` accepts no copy of a
   * message, so give its brokers leases and time limits that outlast any pause of the machine.
   */
  readonly setup: (options: {
    readonly alone: boolean;
    readonly faults: boolean;
    readonly cluster?: boolean;
    /** Asks for a server, stream or queue that is full at 16 MiB or less. */
    readonly limited?: boolean;
  }) => Promise<ConformancePlace> | ConformancePlace;
  readonly runner: ConformanceRunner;
  /**
   * Whether the server can be killed and started again.
   * @defaultValue true
   */
  readonly restarts?: boolean;
  /**
   * Whether `setup` can start a cluster that outlives one of its servers.
   * @defaultValue false
   */
  readonly cluster?: boolean;
  /**
   * Whether `setup` can limit the size of the server, for the check of a full one.
   * @defaultValue false
   */
  readonly limited?: boolean;
  /**
   * How long a check waits for something that must happen, in milliseconds.
   * @defaultValue 60_000
   */
  readonly timeoutMs?: number;
}

const codeOf = (error: unknown): unknown => (error as { readonly code?: unknown }).code;

const checks: readonly Check[] = [
  {
    name: 'delivers a message as it was published',
    async run(context) {
      const { topic, group } = context;
      const inbox = new Inbox();
      await (await context.open()).subscribe([topic], group, inbox.add);
      const payload = { text: 'Grüße, 世界 🌍', list: [1, null, { deep: true }] };
      const message = context.message('kunde 7/ä', payload, {
        headers: { traceparent: '00-ab-cd-01', é: 'ü' },
      });
      await context.publish(await context.open(), message);
      await inbox.count(context, 1);
      const { id, key, headers, createdAt } = message;
      assert.deepEqual(inbox.messages, [{ id, topic, key, payload, headers, createdAt, attempts: 0 }]);
    },
  },
  {
    name: 'gives each group every message, and a message to one member of a group',
    async run(context) {
      const { topic, group } = context;
      const one = new Inbox();
      const other = new Inbox();
      const unordered = { orderBy: 'none' } as const;
      await (await context.open()).subscribe([topic], group, one.add, unordered);
      await (await context.open()).subscribe([topic], group, one.add, unordered);
      await (await context.open()).subscribe([topic], `${group}-2`, other.add);
      const messages = Array.from({ length: 50 }, (_, index) => context.message(`k${index % 7}`, index));
      await context.publish(await context.open(), ...messages);
      await one.count(context, 50);
      await other.count(context, 50);
      assert.equal(one.messages.length, 50, 'a group got a message twice, and nothing had failed');
    },
  },
  {
    name: 'keeps messages for a group that was declared and is away',
    async run(context) {
      const { topic, group } = context;
      const publisher = await context.open();
      await publisher.declare([topic], group);
      await context.publish(publisher, context.message('a', 1), context.message('a', 2));
      const inbox = new Inbox();
      await (await context.open()).subscribe([topic], group, inbox.add);
      await inbox.count(context, 2);
      assert.deepEqual(inbox.payloads(), [1, 2]);
    },
  },
  {
    name: 'never takes a message that nobody will get',
    async run(context) {
      const { topic, group } = context;
      const broker = await context.open();
      const signal = new AbortController().signal;
      const message = context.message('a', 1);
      const isTaken = async (): Promise<boolean> => {
        const [outcome] = await broker.publish([message], signal);
        if (typeof outcome === 'object' && codeOf(outcome.failed) !== 'NO_SUBSCRIBER') throw outcome.failed;
        return outcome === 'published';
      };
      // A server that is still creating the topic has neither taken nor refused the message.
      const wasTaken = await retry(systemRuntime, isTaken, {
        attempts: 5,
        minMs: 500,
        retryable: (error) => codeOf(error) === 'BROKER_UNAVAILABLE',
      });
      const inbox = new Inbox();
      await broker.subscribe([topic], group, inbox.add);
      if (!wasTaken) await context.publish(broker, message);
      await inbox.count(context, 1);
    },
  },
  {
    name: 'keeps the order of a key when a message fails, and lets other keys go on',
    async run(context) {
      const { topic, group } = context;
      const inbox = new Inbox();
      let failures = 3;
      await (
        await context.open()
      ).subscribe(
        [topic],
        group,
        (message) => {
          // The first message of the key waits for the other key.
          if (message.payload === 'a0' && !inbox.payloads().includes('b9')) throw new Error('not yet');
          if (message.payload === 'a5' && failures-- > 0) throw new Error('not yet');
          inbox.add(message);
        },
        { retry: { ...QUICK, attempts: Number.POSITIVE_INFINITY }, onError: () => undefined },
      );
      const messages = Array.from({ length: 20 }, (_, index) => {
        const key = index % 2 === 0 ? 'a' : 'b';
        return context.message(key, `${key}${Math.floor(index / 2)}`);
      });
      await context.publish(await context.open(), ...messages);
      await inbox.count(context, 20);
      for (const key of ['a', 'b']) {
        assert.deepEqual(
          inbox.messages.filter((message) => message.key === key).map(({ payload }) => payload),
          Array.from({ length: 10 }, (_, index) => `${key}${index}`),
        );
      }
    },
  },
  {
    name: 'publishes a message that always fails to the dead letters, and goes on with its key',
    async run(context) {
      const { topic, group } = context;
      const inbox = new Inbox();
      const dead = new Inbox();
      const broker = await context.open();
      let attempts = 0;
      await broker.subscribe(
        [topic],
        group,
        (message) => {
          if (message.payload === 'bad') throw new Error(`attempt ${++attempts}`);
          inbox.add(message);
        },
        { retry: { ...QUICK, attempts: 3 }, onError: () => undefined },
      );
      const bad = context.message('a', 'bad', { headers: { own: 'yes' } });
      await context.publish(broker, bad, context.message('a', 'good'));
      await inbox.count(context, 1);
      assert.equal(attempts, 3);
      await broker.subscribe([`${group}.dead`], `${group}.dead`, dead.add);
      await dead.count(context, 1);
      const [letter] = dead.messages;
      assert.equal(letter?.id, bad.id);
      assert.equal(letter.payload, 'bad');
      assert.deepEqual(letter.headers, {
        own: 'yes',
        'dead-letter-topic': topic,
        'dead-letter-group': group,
        'dead-letter-attempts': '3',
        'dead-letter-reason': 'attempt 3',
      });
    },
  },
  {
    name: 'acknowledges after the handler: a close gives back what is not done, in its order',
    async run(context) {
      const { topic, group } = context;
      const publisher = await context.open();
      const first = new Inbox();
      const started = deferred();
      const subscription = await (
        await context.open()
      ).subscribe([topic], group, async (message, signal) => {
        if (message.payload !== 3) {
          first.add(message);
          return;
        }
        started.resolve();
        await abortable(new Promise(() => undefined), signal);
      });
      const messages = Array.from({ length: 10 }, (_, index) => context.message('a', index));
      await context.publish(publisher, ...messages);
      await context.within('the handler', started.promise);
      const second = new Inbox();
      const standby: Promise<Subscription> = (await context.open()).subscribe([topic], group, second.add);
      await context.within('the close', subscription.close({ drainMs: 0 }));
      await standby;
      await second.count(context, 7);
      assert.deepEqual(first.payloads(), [0, 1, 2]);
      assert.deepEqual(second.payloads(), [3, 4, 5, 6, 7, 8, 9]);
    },
  },
  {
    name: 'lets handlers under way end when it closes',
    async run(context) {
      const { topic, group } = context;
      const broker = await context.open();
      const started = deferred();
      const finish = deferred();
      const seen = new Inbox();
      const subscription = await broker.subscribe([topic], group, async (message) => {
        started.resolve();
        await finish.promise;
        seen.add(message);
      });
      await context.publish(broker, context.message('a', 1));
      await context.within('the handler', started.promise);
      const closed = subscription.close();
      finish.resolve();
      await context.within('the close', closed);
      assert.deepEqual(seen.payloads(), [1]);
      await broker.subscribe([topic], group, seen.add);
      await context.publish(broker, context.message('a', 2));
      await seen.count(context, 2);
      assert.deepEqual(seen.payloads(), [1, 2], 'what was done came again');
    },
  },
  {
    name: 'refuses a message over its limit for good, and publishes the others',
    async run(context) {
      const { topic, group } = context;
      const broker = await context.open();
      const { maxBytes } = broker.capabilities;
      if (maxBytes > 2 ** 26) return;
      const inbox = new Inbox();
      await broker.subscribe([topic], group, inbox.add);
      const outcomes = await broker.publish(
        [
          context.message('a', 'earlier'),
          context.message('a', 'x'.repeat(maxBytes)),
          context.message('a', 'later'),
          context.message('b', 'other'),
        ],
        new AbortController().signal,
      );
      const [earlier, large, ...rest] = outcomes;
      assert.ok(typeof large === 'object' && large.retryAfterMs === Number.POSITIVE_INFINITY);
      assert.deepEqual([earlier, ...rest], ['published', 'skipped', 'published']);
      await inbox.count(context, 2);
      assert.deepEqual(inbox.payloads().sort(), ['earlier', 'other']);
    },
  },
  {
    name: 'serves all topics of a subscription that is often full',
    async run(context) {
      const { group } = context;
      const topics = ['a', 'b', 'c'].map((name) => `${context.topic}-${name}`);
      const broker = await context.open();
      await broker.declare(topics, group);
      for (const topic of topics)
        await context.publish(broker, ...[1, 2, 3, 4].map((n) => context.message('a', n, { topic })));
      const inbox = new Inbox();
      const failOnce = (message: ReceivedMessage): void => {
        if (message.attempts === 0) throw new Error('not yet');
        inbox.add(message);
      };
      await broker.subscribe(topics, group, failOnce, {
        maxInFlight: 1,
        retry: QUICK,
        onError: () => undefined,
      });
      await inbox.count(context, 12);
    },
  },
  {
    name: 'loses nothing, and keeps the order of each key, while connections are cut',
    fault: 'cut',
    async run(context) {
      const { topic, group, place } = context;
      if (place.cut === undefined) return;
      const publisher = await context.open();
      const inbox = new Inbox();
      let cuts = 0;
      await (
        await context.open()
      ).subscribe(
        [topic],
        group,
        (message) => {
          inbox.add(message);
          if (inbox.messages.length % 60 === 30 && cuts++ < 5) place.cut?.();
        },
        { onError: () => undefined },
      );
      for (let index = 0; index < 300; index += 30) {
        const batch = Array.from({ length: 30 }, (_, offset) =>
          context.message(`k${offset % 3}`, index + offset),
        );
        await context.within('publishing', context.publish(publisher, ...batch));
      }
      await inbox.count(context, 300);
      for (const key of ['k0', 'k1', 'k2']) {
        const own = inbox.messages.filter((message) => message.key === key).map(({ payload }) => payload);
        const firsts = [...new Set(own)];
        assert.deepEqual(
          firsts,
          firsts.toSorted((a, b) => Number(a) - Number(b)),
        );
      }
    },
  },
  {
    name: 'goes on after the server was killed and started again, with all that it had confirmed',
    fault: 'kill',
    async run(context) {
      const { topic, group, place } = context;
      const publisher = await context.open();
      const inbox = new Inbox();
      const held = deferred();
      await (
        await context.open()
      ).subscribe(
        [topic],
        group,
        async (message) => {
          // Some are in work when the server dies, and more wait for them.
          if (message.payload === 50) await held.promise;
          inbox.add(message);
        },
        { onError: () => undefined },
      );
      const send = async (from: number, to: number): Promise<void> => {
        for (let index = from; index < to; index += 10) {
          const batch = Array.from({ length: 10 }, (_, offset) => context.message('a', index + offset));
          await context.publish(publisher, ...batch);
        }
      };
      await context.within('the messages before', send(0, 100));
      await place.kill?.();
      const after = send(100, 200);
      held.resolve();
      await place.restart?.();
      await context.within('the messages after', after);
      await inbox.count(context, 200);
      // A copy may come again, but never before the first of its predecessors.
      const firsts = [...new Set(inbox.payloads())];
      assert.deepEqual(
        firsts,
        Array.from({ length: 200 }, (_, index) => index),
      );
    },
  },
];

/** Defines one test for each check that every broker must pass. Import it in a test of your adapter. */
export function conformance(options: ConformanceOptions): void {
  optionNames('conformance', options, {
    name: true,
    setup: true,
    runner: true,
    restarts: true,
    cluster: true,
    limited: true,
    timeoutMs: true,
  });
  const { name, runner, restarts = true, cluster = false, limited = false, timeoutMs = 60_000 } = options;
  runner.describe(name, () => {
    for (const check of [...checks, ...groupChecks, ...memberChecks, ...(limited ? [fullServerCheck] : [])]) {
      const alone = check.fault === 'kill';
      const needsCluster = check.fault === 'cluster';
      if ((alone && !restarts) || (needsCluster && !cluster)) continue;
      runner.it(check.name, async () => {
        const place = await options.setup({
          alone,
          faults: check.fault !== undefined,
          cluster: needsCluster,
          ...(check.fault === 'full' && { limited: true }),
        });
        const context = new Context(place, timeoutMs);
        try {
          await check.run(context);
        } finally {
          await context.end();
          await place.close?.();
        }
      });
    }
  });
}
