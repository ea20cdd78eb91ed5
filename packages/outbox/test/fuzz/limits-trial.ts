// Random limits, pauses and dedupe keys on relays that come, go, crash, and have a slow or no line to their database. The oracle
// reads only a ledger that the publishers and handlers write.
import assert from 'node:assert/strict';
import {
  createOutbox,
  createRelay,
  listDead,
  NonRetryableError,
  RetryAfterError,
  topicAdmin,
  type TopicMessage,
  type TopicOptions,
} from '@quorate/outbox';
import { seededRandom, sleep } from '@quorate/runtime';
import { mostAtOnce, mostInPeriod } from './limits-oracle.js';
import { type Line, virtualDatabase, withLatency } from './virtual-database.js';

interface Payload {
  readonly number: number;
  readonly tenant: string;
}

interface Sent extends Payload {
  readonly topic: string;
  readonly key: string | undefined;
  readonly dedupeKey: string | undefined;
  readonly isScheduled: boolean;
  readonly at: number;
}

interface Call extends Payload {
  readonly topic: string;
  readonly attempts: number;
  readonly from: number;
  to: number;
  end?: 'done' | 'failed' | 'fatal' | 'waits';
}

/** A limit as the oracle knows it. `perMs` is 0 for concurrency. */
interface Rule {
  readonly topics: readonly string[];
  readonly limit: number;
  readonly perMs: number;
  readonly byTenant: boolean;
}

const TOPICS = ['a', 'b', 'free'];
const LEASE_MS = 6_000;

/** Runs one history, and throws if it breaks a rule. Returns counts of what happened. */
export async function limitsTrial(seed: number): Promise<Record<string, number>> {
  const random = seededRandom(seed);
  const below = (bound: number): number => Math.floor(random() * bound);
  const pick = <T>(...values: T[]): T => values[below(values.length)] as T;
  using world = await virtualDatabase(Date.UTC(2027, 0, 1), seed);
  const { runtime, db } = world;
  const outbox = createOutbox({ runtime });
  const rules: Rule[] = [];
  for (const topics of [['a'], ['b'], ['a', 'b']])
    for (const perMs of [0, pick(200, 1_000, 3_000)])
      for (const byTenant of [false, true])
        if (below(3) === 0) rules.push({ topics, perMs, byTenant, limit: pick(1, 2, 3, 8) });
  const sent: Sent[] = [];
  const calls: Call[] = [];
  const pauses: { topic: string; from: number; to: number }[] = [];
  const isRough = below(3) > 0;
  let isCalm = false;

  async function handle(message: TopicMessage<string, unknown>, signal: AbortSignal): Promise<void> {
    const { topic, attempts } = message;
    const call: Call = {
      ...(message.payload as Payload),
      topic,
      attempts,
      from: runtime.now(),
      to: Infinity,
    };
    calls.push(call);
    try {
      await sleep(runtime, isCalm ? 10 : pick(1, 10, 10, 100, 400, below(8_000)), { signal });
      call.end = isCalm || below(5) > 0 ? 'done' : pick('failed', 'failed', 'fatal', 'waits');
      if (call.end === 'failed') throw new Error('no luck');
      if (call.end === 'fatal') throw new NonRetryableError('never');
      if (call.end === 'waits') throw new RetryAfterError(below(2_000), { usesAttempt: false });
    } finally {
      call.to = runtime.now();
    }
  }

  function optionsOf(topic: string): TopicOptions {
    const own = rules.filter(({ topics }) => topics.includes(topic));
    const limits = own.map((rule) => ({
      limit: rule.limit,
      perMs: rule.perMs,
      key: rule.byTenant ? ({ payload }: { payload: unknown }) => (payload as Payload).tenant : undefined,
      name: rule.topics.length > 1 ? 'partner' : undefined,
    }));
    return {
      handle,
      concurrency: limits.flatMap(({ perMs, ...limit }) => (perMs === 0 ? limit : [])),
      rateLimit: limits.filter(({ perMs }) => perMs > 0),
      maxAttempts: Infinity,
      afterDead: 'continue-key',
      backoff: { minMs: 50, maxMs: 2_000 },
    };
  }

  function replica() {
    const line: Line = { isCut: false, losesAnswer: false };
    const slowestMs = pick(0, 5, 150);
    const relay = createRelay({
      db: withLatency(world.client(line), runtime, () => (isCalm ? 0 : below(slowestMs))),
      runtime,
      leaseMs: LEASE_MS,
      pollMs: 1_000,
      concurrency: pick(2, 16),
      publish: Object.fromEntries(TOPICS.map((topic) => [topic, optionsOf(topic)])),
      onError: () => undefined,
    });
    return { line, relay };
  }
  const replicas: ReturnType<typeof replica>[] = [];
  const pending: Promise<unknown>[] = [];
  async function add(): Promise<void> {
    const one = replica();
    const progress = { isStarted: false };
    pending.push(one.relay.start().finally(() => (progress.isStarted = true)));
    await runtime.runUntil(() => progress.isStarted);
    replicas.push(one);
  }

  async function publish(): Promise<void> {
    const messages = Array.from({ length: pick(1, 3, 12) }, () => {
      const [topic, key] = [pick(...TOPICS), pick(undefined, undefined, `k${String(below(4))}`)];
      const payload = {
        number: sent.length,
        tenant: pick('big', 'big', 'big', 'small', `t${String(below(9))}`),
      };
      const dedupeKey = below(5) === 0 ? pick('x', 'y') : undefined;
      const deliverAt = below(8) === 0 ? runtime.now() + below(3_000) : undefined;
      sent.push({
        ...payload,
        topic,
        key,
        dedupeKey,
        isScheduled: deliverAt !== undefined,
        at: runtime.now(),
      });
      return { topic, key, payload, dedupeKey, deliverAt };
    });
    await db.transaction((tx) => outbox.publish(tx, messages));
  }

  await add();
  for (let step = 0; step < 16; step++) {
    await publish();
    const one = pick(...replicas, undefined);
    const fault = pick('add', 'add', 'stop', 'cut', 'answer', 'pause', 'crash', 'none');
    if (fault === 'add' && replicas.length < 3) await add();
    if (fault === 'answer' && one) one.line.losesAnswer = true;
    if (fault === 'cut' && one && isRough) {
      one.line.isCut = true;
      await runtime.advance(below(2 * LEASE_MS));
      one.line.isCut = false;
    }
    if (fault === 'pause') {
      const [topic, from] = [pick(...TOPICS), runtime.now()];
      await topicAdmin(db).pause(topic);
      await runtime.advance(LEASE_MS);
      await publish();
      await runtime.advance(below(3_000));
      // A relay either has a heartbeat within its lease, or stops.
      pauses.push({ topic, from: from + LEASE_MS, to: runtime.now() });
      await topicAdmin(db).resume(topic);
    }
    if (one && (fault === 'stop' || (fault === 'crash' && isRough))) {
      replicas.splice(replicas.indexOf(one), 1);
      one.line.isCut = fault === 'crash';
      pending.push(one.relay.close({ drainMs: fault === 'crash' ? 0 : isRough ? 500 : 60_000 }));
    }
    await runtime.advance(below(1_500));
  }
  isCalm = true;
  await add();
  const count = (table: string): number =>
    world.sqlite.prepare(`select count(*) from ${table}`).pluck().get() as number;
  const left = (): number => count('outbox_message') + count('outbox_scheduled');
  // The time in which the tightest limits let all through, and that in which slow handlers and lost leases end.
  const paceMs = rules.reduce((sum, { perMs, limit }) => sum + perMs / limit, 100);
  const dueAt = runtime.now() + 1.2 * left() * paceMs + 4 * LEASE_MS;
  while (left() > 0 && runtime.now() < dueAt) await runtime.advance(500);
  pending.push(...replicas.map(({ relay }) => relay.close()));
  await runtime.advance(70_000);
  await Promise.all(pending);

  const says = `seed ${String(seed)}`;
  assert.equal(left(), 0, `${says}: messages are left`);
  const dead = (await listDead(db, { limit: 1_000 })).map(({ payload }) => (payload as Payload).number);
  const reached = checkLimits(rules, calls, says);
  const replaced = checkMessages(sent, calls, dead, says);
  for (const { topic, from, to } of pauses)
    assert.ok(
      !calls.some((call) => call.topic === topic && call.from > from && call.from < to),
      `${says}: paused`,
    );
  return {
    messages: sent.length,
    calls: calls.length,
    dead: dead.length,
    replaced,
    rules: rules.length,
    reached,
  };
}

/** Returns how many of the limits were reached. */
function checkLimits(rules: readonly Rule[], calls: readonly Call[], says: string): number {
  return rules.filter((rule) => {
    const ruled = calls.filter(({ topic }) => rule.topics.includes(topic));
    const groups = rule.byTenant ? [...new Set(ruled.map(({ tenant }) => tenant))] : [undefined];
    const peaks = groups.map((group) => {
      const own = ruled.filter(({ tenant }) => group === undefined || tenant === group);
      return rule.perMs === 0
        ? mostAtOnce(own)
        : mostInPeriod(
            own.map(({ from }) => from),
            rule.perMs,
          );
    });
    assert.ok(Math.max(...peaks) <= rule.limit, `${says}: ${peaks.join()} exceeds ${JSON.stringify(rule)}`);
    return peaks.includes(rule.limit);
  }).length;
}

/** Returns how many messages were replaced. */
function checkMessages(
  sent: readonly Sent[],
  calls: readonly Call[],
  dead: readonly number[],
  says: string,
): number {
  const callsOf = ({ number }: Sent): Call[] => calls.filter((call) => call.number === number);
  const isOver = (message: Sent): boolean =>
    dead.includes(message.number) || callsOf(message).some(({ end }) => end === 'done');
  for (const message of sent) {
    const [own, about] = [callsOf(message), `${says}: ${JSON.stringify(message)}`];
    const later = sent.filter(({ number, topic }) => number > message.number && topic === message.topic);
    const successors = later.filter(
      ({ dedupeKey }) => dedupeKey !== undefined && dedupeKey === message.dedupeKey,
    );
    assert.ok(isOver(message) || successors.some(isOver), `${about} is lost`);
    assert.ok(!dead.includes(message.number) || own.some(({ end }) => end === 'fatal'), `${about} died`);
    for (const [index, { attempts }] of own.entries())
      assert.ok(
        attempts <= own.slice(0, index).filter(({ end }) => end === 'failed').length,
        `${about} used an attempt without failing`,
      );
    if (message.key === undefined || message.isScheduled || !isOver(message)) continue;
    const endedAt = own.find(({ end }) => end === 'done' || end === 'fatal')?.to ?? Infinity;
    const behind = later
      .filter(({ key, isScheduled }) => key === message.key && !isScheduled)
      .flatMap(callsOf);
    assert.ok(
      behind.every(({ from }) => from >= endedAt),
      `${about} was overtaken`,
    );
  }
  return sent.filter((message) => !isOver(message)).length;
}
