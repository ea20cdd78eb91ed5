// No client tells when the server has ended its session. A commit that succeeds shows that it had not, and extends it, so
// commits also renew a lease on this member's own clock. Without a valid lease the member hands nothing to its handlers.
// Before each commit it reads the group's offsets. They vanish with their topic, and must not be committed to a new one of that name.
// The topic can still go between the two requests, so an idle member only reads, also after a rebalance. And after each commit
// it reads the ids of its topics. If one has changed, the member sets the group back to the start of that topic, and leaves.
import { BrokerError, type ConsumeRequest, type DriverConsumer } from '@quorate/brokers';
import {
  abortable,
  DeadlineError,
  type Deferred,
  deferred,
  onAbort,
  retry,
  type Runtime,
  sleep,
  type Timer,
} from '@quorate/runtime';
import {
  coalesce,
  HealthTracker,
  Lease,
  type Loop,
  settleWithin,
  startLoop,
} from '@quorate/runtime/internal';
import {
  type FetchedRecord,
  handoverMs,
  type KafkaClient,
  type KafkaMember,
  type KafkaOffset,
  type KafkaPartition,
  partitionName,
  type TopicIds,
} from './client.js';
import { clientFailure, isLoading, isRefusal, isUnknownTopic } from './failures.js';
import { Losses } from './losses.js';
import { Progress } from './progress.js';
import { fromKafka, type RecordFormat } from './records.js';

/** The share of the session that the lease lasts: the last heartbeat may be older than the last sign of life. */
const LEASE_SHARE = 0.9;
/** The longest time for which progress waits for its commit. A crash repeats the messages of that time. */
const COMMIT_MS = 500;
const REWIND_ATTEMPTS = 10;

/** The settings and the state that all members of a subscription share. */
interface Shared {
  readonly client: KafkaClient;
  readonly request: ConsumeRequest;
  readonly sessionTimeoutMs: number;
  readonly runtime: Runtime;
  readonly format: RecordFormat;
  readonly health: HealthTracker;
  readonly losses: Losses;
  readonly stopping: AbortSignal;
  readonly joined: () => void;
}

/**
 * Joins with one member after the other. Resolves with the first assignment, and rejects if the first member fails before it.
 * A missing topic, or a coordinator that is loading, gets a session to appear.
 */
export async function consume(
  settings: Pick<Shared, 'client' | 'request' | 'sessionTimeoutMs' | 'runtime' | 'format'>,
): Promise<DriverConsumer> {
  const { request, runtime, sessionTimeoutMs } = settings;
  const [started, closed, stopping] = [deferred(), deferred(), new AbortController()];
  const health = new HealthTracker(runtime);
  let [hasJoined, firstMissAtMs] = [false, Infinity];
  const joined = (): void => {
    hasJoined = true;
    started.resolve();
  };
  const shared = { ...settings, health, losses: new Losses(request), stopping: stopping.signal, joined };
  const mayAppear = (now: number): boolean =>
    now - (firstMissAtMs = Math.min(firstMissAtMs, now)) < sessionTimeoutMs;
  let session: Session | undefined;
  const running = retry(runtime, () => (session = new Session(shared)).run(closed.promise), {
    attempts: Infinity,
    maxMs: sessionTimeoutMs / 2,
    signal: stopping.signal,
    retryable: (error) =>
      hasJoined || ((isUnknownTopic(error) || isLoading(error)) && mayAppear(runtime.monotonic())),
    onRetry(error) {
      if (!hasJoined || error === OFFSETS_MISSED || error === RECREATED) return;
      // A member that may not fetch can still join, so only a record shows the cure.
      if (isRefusal(error)) health.lacks('rights', error, { lapsesAfterMs: 1.5 * sessionTimeoutMs });
      health.failed(error);
      request.failed(error);
    },
  }).catch(started.reject);
  await started.promise;
  return {
    checkLease: () => void session?.lease?.isHeld(),
    health: () => health.health(),
    stop() {
      stopping.abort();
      return Promise.resolve();
    },
    async close() {
      stopping.abort();
      closed.resolve();
      await running;
    },
  };
}

/** Ends a member without a report: the next one finds out whether the offsets are really gone. */
const OFFSETS_MISSED = new BrokerError(
  'BROKER_UNAVAILABLE',
  'the server did not have the offsets of the group',
);

/** Ends a member that has reported the loss. The next one reads the new topic. */
const RECREATED = new BrokerError('BROKER_UNAVAILABLE', 'a topic was deleted and created again');

/** The life of one member: it joins, receives until the close or until its client gives up, and leaves. */
class Session {
  lease: Lease | undefined;
  readonly #partitions = new Map<string, Progress>();
  readonly #ended = new AbortController();
  readonly #member: KafkaMember;
  readonly #commits: Loop;
  /** A rebalance, from its first revocation to its assignment. */
  #rebalance: { readonly over: Deferred<void>; deadline?: Timer } | undefined;
  /** The readings of offsets in flight, for which a commit waits. */
  #reading: Promise<unknown> | undefined;
  #checking: Promise<unknown> | undefined;
  /** The last reading of the topics' ids, for which a handover waits. */
  #identifying: Promise<unknown> | undefined;
  /** The ids of the topics in which this member has partitions, as it last read them. */
  readonly #topicIds = new Map<string, TopicIds[number]>();
  #isRewinding = false;
  #tellsPosition = false;
  #failedAtMs = -Infinity;

  constructor(readonly shared: Shared) {
    const { client, request, runtime, sessionTimeoutMs } = shared;
    this.#member = client.member({
      group: request.group,
      topics: request.topics,
      sessionTimeoutMs,
      heartbeatMs: Math.floor(sessionTimeoutMs / 10),
      assigned: (partitions) => this.#assigned(partitions),
      revoke: (partitions) => this.#revoke(partitions),
      moved: (position, oldest) => this.#moved(position, oldest),
      receive: (record, pause) => this.#receive(record, pause),
      failed: (error) => this.#failed('a request', error),
      ended: this.#end,
    });
    this.#commits = startLoop({
      runtime,
      what: 'committing',
      firstDelayMs: sessionTimeoutMs / 4,
      turnTimeoutMs: 2 * sessionTimeoutMs,
      keepAlive: false,
      turn: async () => {
        const dueAtMs = runtime.monotonic() + sessionTimeoutMs / 4;
        if (this.lease !== undefined) await this.#commit('renewal');
        return Math.max(0, dueAtMs - runtime.monotonic());
      },
      report: this.#end,
    });
  }

  async run(closed: Promise<void>): Promise<void> {
    const { client, request, runtime, sessionTimeoutMs } = this.shared;
    this.#expectAssignment();
    try {
      await abortable(
        this.#member.join().then(() => closed),
        this.#ended.signal,
      );
      await this.#commitLast();
    } catch (cause) {
      const topics = isUnknownTopic(cause) ? ` ${JSON.stringify(request.topics)}` : '';
      throw clientFailure(client, `receiving${topics} from Kafka`, cause);
    } finally {
      this.#end(undefined);
      void this.#commits.stop(0);
      this.lease?.release();
      await settleWithin(runtime, sessionTimeoutMs, this.#member.leave().catch(request.failed));
    }
  }

  readonly #end = (error: unknown): void => {
    this.#ended.abort(error);
    this.#hold([]);
  };

  #failed(what: string, error: unknown): void {
    if (isRefusal(error)) this.#end(error);
    if (this.#ended.signal.aborted) return;
    const failure = clientFailure(this.shared.client, what, error);
    this.#failedAtMs = this.shared.runtime.monotonic();
    this.shared.health.failed(failure);
    this.shared.request.failed(failure);
  }

  /** A client may report a lost connection before the last answer that came over it. That answer shows no recovery. */
  #succeeded(sentAtMs: number): void {
    if (sentAtMs >= this.#failedAtMs) this.shared.health.succeeded();
  }

  #expectAssignment(): void {
    const { runtime, sessionTimeoutMs } = this.shared;
    const limitMs = handoverMs(sessionTimeoutMs) + 3 * sessionTimeoutMs;
    (this.#rebalance ??= { over: deferred() }).deadline?.cancel();
    this.#rebalance.deadline = runtime.setTimer(limitMs, () => {
      this.#end(new DeadlineError(limitMs, 'joining the group'));
    });
  }

  /** Lets the running handlers end, begins no others, and commits. Commits keep the session alive meanwhile. */
  async #revoke(partitions: readonly KafkaPartition[] | undefined): Promise<void> {
    const { request, runtime, sessionTimeoutMs } = this.shared;
    if (this.#ended.signal.aborted) return;
    this.#expectAssignment();
    const names = partitions?.map(partitionName) ?? [...this.#partitions.keys()];
    const leaving = names.flatMap((name) => this.#partitions.get(name) ?? []).filter((one) => !one.isGivenUp);
    if (leaving.length === 0) return;
    for (const { recalled } of leaving) recalled.abort();
    const handlers = abortable(Promise.all(leaving.flatMap(({ held }) => [...held])), this.#ended.signal);
    const limitMs = handoverMs(sessionTimeoutMs);
    const advice = 'another member may now run their keys too; raise sessionTimeoutMs';
    if (!(await settleWithin(runtime, limitMs, handlers)))
      request.failed(new DeadlineError(limitMs, 'the handlers of a rebalance', advice));
    await settleWithin(runtime, sessionTimeoutMs / 2, this.#commitLast());
    for (const one of leaving) one.isGivenUp = one.recalled.signal.aborted;
  }

  #assigned(partitions: readonly KafkaPartition[]): void {
    if (this.#ended.signal.aborted) return;
    // Other members have answered for the other topics, and may have read a new one for a long time.
    const held = new Set(this.#partitions.values().map(({ place }) => place.topic));
    for (const topic of this.#topicIds.keys()) if (!held.has(topic)) this.#topicIds.delete(topic);
    const fresh = this.#hold(partitions);
    if (fresh.length > 0) this.#checking = Promise.all([this.#checkLosses(fresh), this.#identify()]);
    this.#confirmed(this.shared.runtime.monotonic());
    this.shared.joined();
  }

  /** Ends the rebalance, and returns the partitions that begin at their committed offsets. */
  #hold(partitions: readonly KafkaPartition[]): KafkaPartition[] {
    this.#rebalance?.deadline?.cancel();
    this.#rebalance?.over.resolve();
    this.#rebalance = undefined;
    const names = new Set(partitions.map(partitionName));
    for (const [name, { lost }] of this.#partitions)
      if (!names.has(name) && this.#partitions.delete(name)) lost.abort();
    return partitions.filter(({ topic, partition }) => {
      const place = { topic, partition };
      const known = this.#partitions.get(partitionName(place));
      const committed = this.shared.losses.committedIn(place);
      if (known === undefined)
        return this.#partitions.set(partitionName(place), new Progress(place, committed));
      if (!known.recalled.signal.aborted) return false;
      if (known.offset !== undefined && known.unfinished.size > 0)
        this.#member.seek?.({ ...place, offset: known.offset });
      known.restart(committed);
      return true;
    });
  }

  /** Looks whether the server still has the group's offsets, and the records at which these partitions begin. */
  async #checkLosses(partitions: readonly KafkaPartition[]): Promise<void> {
    const { client, request, runtime, losses } = this.shared;
    const names = new Set(partitions.map(partitionName));
    const check = async (topic: string): Promise<void> => {
      const positions = (await client.positions?.(request.group, topic)) ?? [];
      losses.checkWidth(topic, positions);
      for (const one of positions)
        if (names.has(partitionName(one))) losses.deleted(one, one.committed, one.oldest);
    };
    const checkAll = async (): Promise<void> => {
      if (losses.missed.size > 0)
        losses.confirmMissed((await this.#member.committed?.([...losses.missed.values()])) ?? []);
      await Promise.all([...new Set(partitions.map(({ topic }) => topic))].map(check));
    };
    await retry(runtime, checkAll, { attempts: 5, minMs: 200, signal: this.#ended.signal }).catch(
      (error: unknown) => {
        this.#failed('looking for lost records', error);
      },
    );
  }

  #moved(position: KafkaOffset, oldest: bigint | undefined): void {
    const { offset } = position;
    const progress = this.#partitions.get(partitionName(position));
    this.#tellsPosition = true;
    if (progress === undefined || progress.recalled.signal.aborted) return;
    // A new coordinator may lack the last commits (KAFKA-20634). To begin at an earlier one repeats records, and loses none.
    const beginsAtCommit = progress.next === undefined && offset > 0n && offset > (oldest ?? 0n);
    if (beginsAtCommit && offset < (progress.committed ?? 0n)) progress.committed = offset;
    const { next = -1n, committed = 0n } = progress;
    // A client that finds no offset of the group begins at 0 in a new topic, without having been out of range.
    if ((oldest !== undefined || offset === 0n) && offset < committed) {
      this.shared.losses.wentBack(position);
      progress.committed = undefined;
    } else if (offset <= next) return;
    else if (oldest !== undefined)
      this.shared.losses.deleted(position, next, oldest < offset ? oldest : offset);
    progress.next = offset;
    this.#commitSoon();
  }

  async #receive(record: FetchedRecord, pause: (() => () => void) | undefined): Promise<void> {
    const { request, stopping, runtime, sessionTimeoutMs } = this.shared;
    const isOpen = (): boolean => !this.#ended.signal.aborted && !stopping.aborted;
    this.#deliver(record);
    const room = isOpen()
      ? (this.#rebalance?.over.promise.then(request.room) ?? request.room())
      : abortable(deferred().promise, this.#ended.signal).catch(() => undefined);
    if (pause === undefined) return room.then(() => undefined);
    // Most records find room at once, and need no timer. A pause drops what was fetched, so a short wait is cheaper.
    if ((await Promise.race([room, Promise.resolve('full')])) !== 'full') return;
    if (await settleWithin(runtime, sessionTimeoutMs / 10, room)) return;
    // A client whose callback waits takes no part in rebalances, and KafkaJS sends no heartbeats either.
    const resume = pause();
    room.then(() => isOpen() && resume()).catch(this.#end);
  }

  #deliver(record: FetchedRecord): void {
    const { request, format, health, stopping } = this.shared;
    const progress = this.#partitions.get(partitionName(record));
    if (progress === undefined) return;
    const isOpen = !progress.recalled.signal.aborted && !stopping.aborted;
    if (isOpen && this.lease?.isHeld() === false) this.#end(this.lease.signal.reason);
    if (!isOpen || this.#ended.signal.aborted) {
      progress.decline(record.offset);
      return;
    }
    if (!this.#tellsPosition && record.offset > (progress.next ?? record.offset))
      this.#checking = this.#checkLosses([record]);
    health.regains('rights');
    const delivery = progress.add(record.offset, this.#commitSoon);
    if (delivery !== undefined) request.deliver({ ...fromKafka(record, format), ...delivery });
  }

  readonly #commitSoon = (): void => this.#commits.wake(COMMIT_MS);

  /** The offsets that have moved. A renewal adds those of busy partitions, or all if the client has no other sign of life. */
  #due(renews: boolean): Map<Progress, KafkaOffset> {
    const due = new Map<Progress, KafkaOffset>();
    for (const progress of this.#partitions.values()) {
      const { place, offset, committed, held, isGivenUp } = progress;
      const isRenewed = renews && (held.size > 0 || this.#member.committed === undefined);
      if (offset !== undefined && !isGivenUp && (offset !== committed || isRenewed))
        due.set(progress, { ...place, offset });
    }
    return due;
  }

  /** Never rejects. */
  readonly #commit = coalesce<'progress' | 'renewal', undefined>(async (wanted) => {
    const { runtime, sessionTimeoutMs, losses } = this.shared;
    const renews = wanted.includes('renewal');
    if (this.#ended.signal.aborted || (!renews && this.#due(false).size === 0)) return [];
    this.#reading ??= this.#checkOffsets().finally(() => (this.#reading = undefined));
    // A slow check must not cost a working member its lease.
    await settleWithin(runtime, sessionTimeoutMs / 4, Promise.all([this.#reading, renews && this.#checking]));
    const [due, sentAtMs] = [this.#due(renews), runtime.monotonic()];
    if (due.size === 0) return [];
    try {
      await abortable(this.#member.commit([...due.values()]), this.#ended.signal);
      this.#confirmed(sentAtMs);
      for (const [progress, { offset }] of due) progress.committed = offset;
      losses.noteCommitted(due.values());
    } catch (error) {
      const hasMoved = [...due].some(([{ committed }, { offset }]) => offset !== committed);
      if (hasMoved || isRefusal(error)) this.#failed('a commit', error);
    }
    // A commit that has failed may be stored all the same.
    void this.#identify();
    return [];
  });

  /** Commits before partitions are given up. Afterwards nobody could correct an offset that has reached a new topic. */
  async #commitLast(): Promise<void> {
    await this.#commit('progress');
    await settleWithin(this.shared.runtime, this.shared.sessionTimeoutMs / 4, this.#identifying);
  }

  #identify(): Promise<unknown> {
    return (this.#identifying = this.#checkIds(undefined));
  }

  /** Never rejects: the next commit asks again. */
  readonly #checkIds = coalesce<undefined, undefined>(async () => {
    const own = [...this.#partitions.values()].filter(({ isGivenUp }) => !isGivenUp);
    if (own.length === 0 || this.#isRewinding || this.#ended.signal.aborted) return [];
    const topics = new Set(own.map(({ place }) => place.topic));
    const changed: string[] = [];
    for (const found of (await this.#member.topicIds?.([...topics]).catch(() => undefined)) ?? []) {
      const known = this.#topicIds.get(found.topic);
      // A copy of the cluster that has taken its place has the same offsets under other ids.
      if (known?.cluster === found.cluster && known.id !== found.id) changed.push(found.topic);
      this.#topicIds.set(found.topic, found);
    }
    if (changed.length > 0) await this.#rewind(changed);
    return [];
  });

  /** Commits the start of these topics, and ends the member once its handlers have ended. */
  async #rewind(topics: readonly string[]): Promise<void> {
    const { runtime, sessionTimeoutMs, losses } = this.shared;
    const stale = [...this.#partitions.values()].filter(({ place }) => topics.includes(place.topic));
    this.#isRewinding = true;
    for (const one of stale) one.rewind();
    // In the new protocol, the server refuses a commit that crosses a rebalance.
    for (let attempt = 1; attempt <= REWIND_ATTEMPTS; attempt++) {
      await this.#commit('progress');
      if (stale.every(({ committed, lost }) => committed === 0n || lost.signal.aborted)) break;
      await sleep(runtime, sessionTimeoutMs / 20, { signal: this.#ended.signal }).catch(() => undefined);
    }
    for (const topic of topics) {
      const own = stale.filter(({ place }) => place.topic === topic);
      losses.recreated(topic, own.length > 0 && own.every(({ committed }) => committed === 0n));
    }
    void this.#revoke(undefined).then(() => this.#end(RECREATED));
  }

  /** Ends the member if the group's offsets are missing. With nothing to commit, the server's answer is the sign of life. */
  async #checkOffsets(): Promise<void> {
    const { request, runtime, losses, sessionTimeoutMs } = this.shared;
    const sentAtMs = runtime.monotonic();
    const own = [...this.#partitions.values()].map(({ place }) => place);
    const asked = own.length > 0 ? own : request.topics.map((topic) => ({ topic, partition: 0 }));
    try {
      const answer = this.#member.committed?.(asked);
      const hasMissed = answer !== undefined && !(await losses.keepsOffsets(answer, own.length > 0));
      // The last commit may have given the new topic an offset in another partition.
      if (hasMissed && !this.#isRewinding)
        await settleWithin(runtime, sessionTimeoutMs / 5, this.#identifying);
      if (hasMissed && !this.#isRewinding) this.#end(OFFSETS_MISSED);
      if (this.#ended.signal.aborted || this.#due(true).size > 0) return;
      // The answer does not show a membership, so it revives no lease: the first record then makes the member join again.
      if (this.lease?.isHeld() === true) this.lease.renewed(sentAtMs);
      this.#succeeded(sentAtMs);
    } catch (error) {
      if (isRefusal(error) || this.lease?.isHeld() === false) this.#failed('reading the offsets', error);
    }
  }

  /** The server had this member at `sentAtMs` or later. */
  #confirmed(sentAtMs: number): void {
    const { request, runtime, sessionTimeoutMs, health } = this.shared;
    this.#succeeded(sentAtMs);
    if (this.lease?.isHeld() === true) {
      this.lease.renewed(sentAtMs);
      return;
    }
    const what = `the session in group ${JSON.stringify(request.group)}`;
    const { signal } = (this.lease = new Lease({
      runtime,
      what,
      leaseMs: LEASE_SHARE * sessionTimeoutMs,
      sentAtMs,
    }));
    onAbort(signal, () => {
      health.failed(signal.reason);
      // An idle member may only be in a long rebalance, which its leaving would make longer.
      if (this.#partitions.values().some(({ held }) => held.size > 0)) this.#end(signal.reason);
    });
  }
}
