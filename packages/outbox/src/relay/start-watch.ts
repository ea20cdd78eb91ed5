/**
 * Notices a due message that nobody starts: one that stays first in its line for a minute. It asks the database only about
 * partitions and topics that this relay should read and does not, so a healthy relay sends no statement for it.
 */
import type { Health } from '@quorate/runtime';
import { describeValue, HealthTracker, type Loop, OVERDUE_MS, startLoop } from '@quorate/runtime/internal';
import type { TopicSet } from '../core/topics.js';
import { OutboxError } from '../errors.js';
import type { Fetched } from '../store-contracts/relay-store.js';
import type { Pipeline } from './pipeline.js';

const EVERY_MS = OVERDUE_MS / 6;
const NO_ROOM =
  'running handlers take all the room; raise the `localConcurrency` of the topic, or the `concurrency` or `maxInFlight` of the relay';
const NO_HANDOVER =
  'a partition does not reach its next relay; look for a relay of an earlier release or a `drain()` with a long handler, and for errors of the database';

/** Starts the watch of a running relay. */
export function watchStarts<T extends object>(pipeline: Pipeline<T>): Omit<Loop, 'wake'> {
  const { runtime, timeoutMs, failures } = pipeline.settings;
  const tracker = new HealthTracker(runtime, {
    stalledAfterMs: Infinity,
    report(error) {
      failures.report(error, 'a message is due, and nobody starts it');
    },
  });
  let seenAt = new Map<string, number>();

  async function turn(): Promise<number> {
    const now = runtime.monotonic();
    const waiting = (await firstInLine(pipeline)).map(({ fetched, cause }) => {
      const name = `${fetched.seq} ${fetched.attempts}`;
      return { name, since: seenAt.get(name) ?? now, message: fetched.message, cause };
    });
    seenAt = new Map(waiting.map(({ name, since }) => [name, since]));
    const overdue = waiting.find(({ since }) => now - since >= OVERDUE_MS);
    if (overdue === undefined) tracker.regains('starts');
    else {
      const { message, cause } = overdue;
      const what = `message ${describeValue(message.id)} of ${describeValue(message.topic)}`;
      tracker.lacks(
        'starts',
        new OutboxError('MESSAGE_NOT_STARTED', `${what} has been due for a minute: ${cause}`),
      );
    }
    return EVERY_MS;
  }

  const loop = startLoop({
    runtime,
    what: 'looking for messages that nobody starts',
    firstDelayMs: EVERY_MS,
    turnTimeoutMs: 4 * timeoutMs,
    keepAlive: false,
    turn,
    report(error) {
      failures.error('fetch', error);
    },
  });
  return { health: (): Health => tracker.health(), stop: (drainMs) => loop.stop(drainMs) };
}

/** The first message that waits for a slot in each topic, and the first of the topics and partitions that are not being read. */
async function firstInLine<T extends object>(
  pipeline: Pipeline<T>,
): Promise<{ readonly fetched: Fetched<T>; readonly cause: string }[]> {
  const { settings, stores, leases, courier, slots, inFlight, limited, pauses } = pipeline;
  if (pauses.isRelayPaused) return [];
  const peek = async (partitions: number[], topics: TopicSet): Promise<Fetched<T>[]> => {
    if (partitions.length === 0 || topics.only?.length === 0) return [];
    const flight = { keysInFlight: inFlight.keyHashes(topics), inFlight: inFlight.perPartition };
    return stores.messages.fetch({ ...flight, partitions, topics, limit: 1, isPeek: true }, new Map());
  };
  const [held, all] = [[...leases.held.keys()], settings.topics()];
  // A topic's own `localConcurrency` is a limit like any other.
  const limiting = (all ?? []).filter((topic) => slots.isAtOwnLimit(topic));
  const closed = [...limiting, ...pauses.topics];
  const stuck = (all ?? []).filter(
    (topic) => courier.queue.isStuck(topic, EVERY_MS) && !closed.includes(topic),
  );
  const ordinary = { only: all, without: [...limited.topics, ...closed] };
  const waiting = courier.queue.firsts().filter(({ topic }) => !closed.includes(topic));
  const isFull = waiting.length === 0 && inFlight.messages + settings.batchSize > settings.maxInFlight;
  const unread = await peek(held, isFull ? ordinary : { only: stuck, without: [] });
  const inTransit = await peek(leases.inTransit(), ordinary);
  return [
    ...[...waiting, ...unread].map((fetched) => ({ fetched, cause: NO_ROOM })),
    ...inTransit.map((fetched) => ({ fetched, cause: NO_HANDOVER })),
  ];
}
