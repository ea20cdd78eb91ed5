// Random transactions on few keys, and relays with random topics that come and go. The oracle reads only two collections of the
// user's own: one that each transaction writes just before its commit, and one that the handlers write through an inbox.
import assert from 'node:assert/strict';
import { mongoDatabase } from '@quorate/mongodb';
import {
  createOutbox,
  createRelay,
  createSessionInbox,
  listDead,
  NonRetryableError,
  type Priority,
  redrive,
  type TableRelay,
  type TopicMessage,
} from '@quorate/outbox';
import { seededRandom, sleep, systemRuntime } from '@quorate/runtime';
import { type ClientSession, type Db, Decimal128, ObjectId, type Timestamp } from 'mongodb';

interface Sent {
  readonly id: string;
  readonly topic: string;
  readonly key: string | undefined;
  readonly priority: Priority;
  readonly dedupeKey: string | undefined;
  readonly deliverAt: number | undefined;
  readonly payload: unknown;
}

/** `at` is the server's logical time, which orders the stamps. */
interface Stamp {
  _id: ObjectId;
  id: string;
  at: Timestamp;
}

/** The surroundings of a trial. */
export interface EventsWorld {
  /** Empty but for what earlier trials have left. */
  readonly db: Db;
  readonly sharded?: boolean;
  readonly steps?: number;
  /** Does harm to the servers, at a third and at two thirds of the steps. */
  readonly fault?: () => Promise<unknown>;
}

const TOPICS = ['$a', 'b.b', 'limited'];
const LIMIT = 2;
const CALM_MS = 120_000;

/** Runs one history, and throws if it breaks a rule. Returns counts of what happened. */
export async function eventsTrial(seed: number, world: EventsWorld): Promise<Record<string, number>> {
  const random = seededRandom(seed);
  const below = (bound: number): number => Math.floor(random() * bound);
  const pick = <T>(...values: T[]): T => values[below(values.length)] as T;
  const { steps = 12, sharded } = world;
  const db = mongoDatabase(world.db, { sharded });
  const [outbox, inbox] = [createOutbox({ db }), createSessionInbox({ db, consumer: `trial ${seed}` })];
  for (const name of ['commits', 'effects']) await (await world.db.createCollection(name)).deleteMany();
  const stamp = (name: string, id: string, session: ClientSession): Promise<unknown> =>
    world.db
      .collection<Stamp>(name)
      .updateOne(
        { _id: new ObjectId() },
        { $set: { id }, $currentDate: { at: { $type: 'timestamp' } } },
        { session, upsert: true },
      );
  const sent = new Map<string, Sent>();
  const faults: string[] = [];
  const running = new Set<{ readonly signal: AbortSignal }>();
  const counts = { calls: 0, redriven: 0 };
  let isCalm = false;

  async function handle(message: TopicMessage<string, unknown>, signal: AbortSignal): Promise<void> {
    const self = { signal };
    const given = sent.get(message.id);
    counts.calls++;
    try {
      assert.deepStrictEqual(message.payload, given?.payload);
      assert.ok((given?.deliverAt ?? 0) <= systemRuntime.now(), 'it came early');
      if (message.topic === 'limited') running.add(self);
      assert.ok([...running].filter((one) => !one.signal.aborted).length <= LIMIT, 'the limit is exceeded');
    } catch (error) {
      faults.push(`${message.id}: ${String(error)}`);
    }
    try {
      const fate = isCalm ? 'works' : pick('works', 'works', 'works', 'works', 'fails', 'fails late', 'dies');
      await sleep(systemRuntime, below(15));
      if (fate === 'fails' || fate === 'dies')
        throw fate === 'dies' ? new NonRetryableError(fate) : new Error(fate);
      await inbox.transaction(db, message, (session) => stamp('effects', message.id, session));
      if (fate === 'fails late') throw new Error(fate);
    } finally {
      running.delete(self);
    }
  }

  const relays: TableRelay[] = [];
  const pending: Promise<unknown>[] = [];
  function addRelay(topics: readonly string[]): void {
    const handlers = topics.map(
      (topic) => [topic, { handle, ...(topic === 'limited' && { concurrency: LIMIT }) }] as const,
    );
    const relay = createRelay({
      db,
      publish: Object.fromEntries(handlers),
      batchSize: pick(1, 3, 500),
      leaseMs: 3_000,
      backoff: { minMs: 5, maxMs: 50 },
      onError: () => undefined,
    });
    relays.push(relay);
    pending.push(relay.start().catch(() => undefined));
  }

  function transact(): Promise<unknown> {
    const messages = Array.from({ length: pick(1, 1, 2, 6) }, () => {
      const message: Sent = {
        id: `${seed}-${sent.size}`,
        topic: pick(...TOPICS),
        key: pick(undefined, '$k', '$k', 'k.1', `k${below(20)}`),
        priority: pick('normal', 'normal', 'normal', 'high', 'low'),
        dedupeKey: below(8) === 0 ? pick('x', 'y') : undefined,
        deliverAt: below(8) === 0 ? systemRuntime.now() + below(300) : undefined,
        payload: pick<unknown>(null, new Date(below(1e12)), {
          $inc: [new ObjectId()],
          'a.b': new Decimal128(`${below(99)}.10`),
        }),
      };
      sent.set(message.id, message);
      return message;
    });
    const [pauseMs, isRefused] = [below(30), below(6) === 0];
    const work = async (session: ClientSession): Promise<void> => {
      await outbox.publish(session, messages);
      await sleep(systemRuntime, pauseMs);
      for (const { id } of messages) await stamp('commits', id, session);
      if (isRefused) throw new Error('business says no');
    };
    // Only the stamps tell whether it committed.
    return db.transaction(work).catch(() => undefined);
  }

  const redriveAll = async (): Promise<void> => {
    counts.redriven += await redrive(
      db,
      (await listDead(db)).map(({ id }) => id),
    );
  };
  const isEmpty = async (): Promise<boolean> => {
    await redriveAll();
    const { pending: queued, scheduled, dead } = await outbox.status(db);
    return queued + scheduled + dead === 0;
  };

  await isEmpty();
  addRelay(TOPICS);
  for (let step = 1; step <= steps; step++) {
    const isHarmed = step === Math.floor(steps / 3) || step === Math.floor((2 * steps) / 3);
    await Promise.all([transact(), transact(), transact(), isHarmed ? world.fault?.() : undefined]);
    const event = pick('add', 'stop', 'redrive', 'none');
    if (event === 'add' && relays.length < 3) addRelay(pick(TOPICS, TOPICS.slice(1), TOPICS.slice(0, 1)));
    if (event === 'stop' && relays.length > 1)
      pending.push(
        ...relays.splice(below(relays.length), 1).map((relay) => relay.close({ drainMs: pick(0, 1_000) })),
      );
    if (event === 'redrive') await redriveAll().catch(() => undefined);
  }
  isCalm = true;
  addRelay(TOPICS);
  const endAt = systemRuntime.monotonic() + CALM_MS;
  // The counts are not read at one moment, so a message between two states could be missed once.
  for (let empty = 0; empty < 2;) {
    await sleep(systemRuntime, 100);
    empty = (await isEmpty().catch(() => false)) ? empty + 1 : 0;
    if (systemRuntime.monotonic() > endAt) empty = 2 * faults.push('messages are left');
  }
  for (const { name, reason } of (await relays.at(-1)?.queues()) ?? [])
    if (reason !== undefined) faults.push(`all is done, and ${name} is ${reason}`);
  await Promise.all([...pending, ...relays.map((relay) => relay.close())]);

  const read = async (name: string): Promise<string[]> =>
    (await world.db.collection<Stamp>(name).find().sort({ at: 1 }).toArray()).map(({ id }) => id);
  const [commits, effects] = [await read('commits'), await read('effects')];
  assert.deepEqual(
    [
      ...faults,
      ...violations(
        commits.flatMap((id) => sent.get(id) ?? []),
        effects,
      ),
    ],
    [],
    `seed ${seed}`,
  );
  return { ...counts, sent: sent.size, committed: commits.length, replaced: commits.length - effects.length };
}

function violations(committed: readonly Sent[], effects: readonly string[]): string[] {
  const found = effects.filter((id, at) => effects.indexOf(id) !== at).map((id) => `${id} took effect twice`);
  for (const id of effects)
    if (!committed.some((one) => one.id === id)) found.push(`${id} was never committed`);
  for (const [index, message] of committed.entries()) {
    const { id, topic, key, priority, dedupeKey, deliverAt } = message;
    const at = effects.indexOf(id);
    const hasStandIn = committed.some(
      (one) =>
        dedupeKey !== undefined &&
        one.topic === topic &&
        one.dedupeKey === dedupeKey &&
        effects.includes(one.id),
    );
    if (at < 0 && !hasStandIn) found.push(`${id} is lost`);
    if (at < 0 || key === undefined || deliverAt !== undefined) continue;
    for (const later of committed.slice(index + 1)) {
      const isBehind =
        later.topic === topic &&
        later.key === key &&
        later.priority === priority &&
        later.deliverAt === undefined;
      if (isBehind && effects.slice(0, at).includes(later.id)) found.push(`${later.id} overtook ${id}`);
    }
  }
  return found;
}
