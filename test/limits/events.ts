// The rows of relays, subscriptions and scheduled jobs, in virtual time.
import { memoryBroker } from '@quorate/brokers';
import { createOutbox, createRelay, createScheduler, type TopicOptions } from '@quorate/outbox';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { onTestFinished } from 'vitest';
import { virtualDatabase } from '../../packages/outbox/test/fuzz/virtual-database.js';
import { blockingRuntime } from '../../packages/tcc-saga/test/simulation/blocking-runtime.js';
import type { Queue, Row, Settings } from './row.js';

const START = Date.UTC(2027, 0, 1);
const onError = () => undefined;

/** The options of a topic or subscriber for each queue. */
export function topicsOf<Handle>({ queues }: Settings, handlerOf: (name: string) => Handle) {
  const optionsOf = ({
    localConcurrency,
    sharedLimit,
    timeoutMs = 600_000,
  }: Queue): Omit<TopicOptions, 'handle'> => ({
    ...{ localConcurrency, timeoutMs, concurrency: sharedLimit },
  });
  return Object.fromEntries(
    Object.entries(queues).map(([name, queue]) => [name, { ...optionsOf(queue), handle: handlerOf(name) }]),
  );
}

/** The handlers of a relay. */
export function handlersOf(settings: Settings) {
  return topicsOf<TopicOptions['handle']>(
    settings,
    (name) => (message, signal) => settings.work(name, Number(message.payload), signal),
  );
}

async function database() {
  const world = await virtualDatabase(START);
  onTestFinished(() => world[Symbol.dispose]());
  return world;
}

const relays: Row = {
  defaultSlots: 16,
  async open() {
    const { runtime: clock, db } = await database();
    const outbox = createOutbox({ runtime: clock });
    return {
      pass: (ms) => clock.advance(ms),
      add: (topic, ids) =>
        db.transaction((tx) =>
          outbox.publish(
            tx,
            ids.map((payload) => ({ topic, payload })),
          ),
        ),
      async start(settings) {
        const runtime = blockingRuntime(clock);
        const { concurrency } = settings;
        const relay = createRelay({ db, runtime, concurrency, onError, publish: handlersOf(settings) });
        await relay.start();
        return Object.assign(relay, { block: () => runtime.block(12_000) });
      },
    };
  },
};

const NO_TIME_LIMIT = 'a subscription has no time limit; it reports a handler that hangs as HANDLER_HANGS';

const subscriptions: Row = {
  defaultSlots: 16,
  exempt: {
    'overdue work': NO_TIME_LIMIT,
    'shared limit': 'a subscription has no limit over all members',
    'blocked loop': 'the broker in memory has no lease',
  },
  open() {
    const runtime = createVirtualRuntime();
    const broker = memoryBroker({ runtime, onError });
    const rest = { headers: {}, createdAt: 0, attempts: 0, partition: 0, seq: 0 };
    return {
      pass: (ms) => runtime.advance(ms),
      add: (topic, ids) =>
        broker.publish(
          ids.map((payload) => ({
            ...rest,
            topic,
            payload,
            id: `${topic}-${payload}`,
            key: `${topic}-${payload}`,
          })),
          new AbortController().signal,
        ),
      start: ({ queues, concurrency, work }) =>
        broker.subscribe(
          Object.keys(queues),
          'workers',
          ({ topic, payload }, signal) => work(topic, Number(payload), signal),
          {
            ...{ concurrency, orderBy: 'none' },
            localConcurrency: Object.fromEntries(
              Object.entries(queues).map(([topic, { localConcurrency }]) => [topic, localConcurrency]),
            ),
          },
        ),
    };
  },
};

const ONE_AT_A_TIME = 'a job has one slot over all processes, and no options for more';

const jobs: Row = {
  defaultSlots: 1,
  exempt: {
    'own slots': ONE_AT_A_TIME,
    total: ONE_AT_A_TIME,
    'overdue work': `${ONE_AT_A_TIME}; the rule of the shared limit covers it`,
    claims: ONE_AT_A_TIME,
    close: 'the rule needs two slots; the generator of jobs checks that a closing scheduler begins nothing',
    'blocked loop': 'a job that outlasts its lease is repeated, up to 20 times',
  },
  async open() {
    const { runtime, db } = await database();
    /** The work that each job has to do. A tick does one piece. */
    const owed = new Map<string, number[]>();
    return {
      pass: (ms) => runtime.advance(ms),
      add: (name, ids) => Promise.resolve(owed.set(name, [...(owed.get(name) ?? []), ...ids])),
      async start({ queues, work }) {
        const jobOf = (name: string, { timeoutMs = 600_000 }: Queue) => ({
          ...{ everyMs: 1_000, timeoutMs },
          async run(signal: AbortSignal) {
            const id = owed.get(name)?.[0];
            if (id === undefined) return;
            await work(name, id, signal);
            if (!signal.aborted) owed.get(name)?.shift();
          },
        });
        const scheduler = createScheduler({
          ...{ db, runtime, onError },
          jobs: Object.fromEntries(Object.entries(queues).map(([name, queue]) => [name, jobOf(name, queue)])),
        });
        await scheduler.start();
        return scheduler;
      },
    };
  },
};

export const EVENT_ROWS: Record<string, Row> = { relays, subscriptions, 'scheduled jobs': jobs };
