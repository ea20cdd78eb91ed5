// One random history on a real database: ids that are reused across topics, and handlers that pass the default time limit and
// ignore their signal, pass it on, or check it and return early. The oracle reads only what the handlers have written down.
import assert from 'node:assert/strict';
import type { TopicMessage } from '@quorate/outbox';
import { batchesOf } from '@quorate/outbox/internal';
import { seededRandom, sleep, systemRuntime } from '@quorate/runtime';
import { numbers, PATIENT, quickRuntime, type Stage } from '../stores/stage.js';
import { expect } from 'vitest';

const TOPICS = ['paid', 'refunded', 'batched'];
const HOUR_MS = 3_600_000;
type Event = TopicMessage<string, unknown>;

/** Runs one history, and throws if it breaks a rule. Returns the number of calls that passed their limit. */
export async function slowEventsTrial(seed: number, stage: Stage): Promise<number> {
  const random = seededRandom(seed);
  const pick = <T>(...values: T[]): T => values[Math.floor(random() * values.length)] as T;
  const { db, subject } = stage;
  const inbox = stage.inbox({ consumer: `trial ${seed}` });
  const sent = numbers(8)
    .flatMap((id) => TOPICS.filter(() => random() < 0.8).map((topic) => ({ topic, id: `order-${id}` })))
    .map((one, payload) => ({ ...one, key: pick('a', 'b', 'c', 'd'), payload }));
  const lineOf = ({ topic, key }: Pick<Event, 'topic' | 'key'>): string => `${topic} ${key}`;
  const nameOf = ({ topic, id }: Pick<Event, 'topic' | 'id'>): string => `${seed} ${topic} ${id}`;
  const [running, called] = [new Set<string>(), new Set<unknown>()];
  const [written, faults] = [[] as Event[], [] as string[]];
  let slowCalls = 0;

  async function handle(events: readonly Event[], signal: AbortSignal): Promise<void> {
    const lines = new Set(events.map(lineOf));
    for (const line of lines) if (running.size === running.add(line).size) faults.push(`${line} overlaps`);
    const isFirst = events.every(({ payload }) => called.size < called.add(payload).size);
    const fate = isFirst ? pick('quick', 'quick', 'fails late', 'deaf', 'listens', 'returns early') : 'quick';
    try {
      if (fate === 'deaf' || fate === 'listens' || fate === 'returns early') {
        slowCalls++;
        await sleep(quickRuntime, pick(33_000, 45_000), fate === 'listens' ? { signal } : {});
        if (fate === 'returns early' && signal.aborted) return;
      }
      const [first = assert.fail('a call has no event')] = events;
      if (first.topic === 'batched') {
        const note = async (tx: unknown, fresh: readonly Event[]): Promise<void> => {
          for (const event of fresh) await subject.note(tx as never, nameOf(event));
        };
        await batchesOf(inbox)(db, events, note, { signal: new AbortController().signal });
      } else
        await inbox.transaction(db, first, (tx) => subject.note(tx, nameOf(first)).then(() => undefined));
      if (fate === 'fails late') throw new Error(fate);
      written.push(...events);
    } finally {
      for (const line of lines) running.delete(line);
    }
  }

  const handlers = {
    paid: (event: Event, signal: AbortSignal) => handle([event], signal),
    refunded: (event: Event, signal: AbortSignal) => handle([event], signal),
    batched: { handleBatch: handle, maxBatch: pick(2, 5) },
  };
  const relay = stage.relay(handlers, {
    runtime: quickRuntime,
    leaseMs: HOUR_MS,
    timeoutMs: HOUR_MS,
    pollMs: 5_000,
    backoff: { minMs: 5, maxMs: 20 },
  });
  await relay.start();
  for (let at = 0; at < sent.length; at += 6) {
    await stage.publish(...sent.slice(at, at + 6));
    await sleep(systemRuntime, pick(0, 100));
  }
  await expect.poll(() => stage.status(), PATIENT).toMatchObject({ pending: 0, dead: 0 });
  // The default would end after 58 real milliseconds. A relay that has not left by then keeps later tests waiting for its lease.
  await relay.close({ drainMs: HOUR_MS });
  expect(await stage.status()).toMatchObject({ leasedPartitions: 0 });

  const payloadsOf = (events: readonly (Event | (typeof sent)[number])[], line: string): unknown[] =>
    events.filter((event) => lineOf(event) === line).map(({ payload }) => payload);
  for (const line of new Set(sent.map(lineOf)))
    if (String(payloadsOf(written, line)) !== String(payloadsOf(sent, line)))
      faults.push(`${line} has written ${String(payloadsOf(written, line))}`);
  assert.deepEqual(faults, [], `seed ${seed}`);
  const booked = (await subject.notes()).filter((note) => note.startsWith(`${seed} `));
  assert.deepEqual(booked, sent.map(nameOf).sort(), `seed ${seed}`);
  return slowCalls;
}
