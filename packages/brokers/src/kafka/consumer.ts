// Kafka acknowledges a partition up to an offset, and a subscription finishes its messages in any order. So each partition
// is committed up to its oldest unfinished message: after a crash later ones come again, and none is passed over.
//
// No client tells when the server has ended its session. A commit that succeeds shows that it had not, and extends it, so
// commits also renew a lease on this member's own clock. Without a valid lease the member hands nothing to its handlers.
import { BrokerError, type ConsumeRequest, type DriverConsumer } from '@quorate/brokers';
import {
  abortable,
  deferred,
  describeError,
  type Health,
  onAbort,
  retry,
  type Runtime,
} from '@quorate/runtime';
import {
  coalesce,
  HealthTracker,
  Lease,
  type Loop,
  settleWithin,
  startLoop,
} from '@quorate/runtime/internal';
import type { FetchedRecord, KafkaClient, KafkaMember, KafkaOffset, KafkaPartition } from './client.js';
import { fromKafka } from './records.js';
import { RetentionWatch } from './retention.js';

/** The progress in a partition, for as long as it is assigned to this member. */
interface Progress extends KafkaPartition {
  /** The newest copy of each record that is not finished, by its offset. */
  readonly unfinished: Map<bigint, symbol>;
  readonly revoked: AbortController;
  /** The offset after the last record that arrived. */
  next?: bigint;
  /** The offset of the last record that the subscription got. */
  delivered?: bigint;
  committed?: bigint;
}

/** The share of the session that the lease lasts: the last heartbeat may be older than the last sign of life. */
const LEASE_SHARE = 0.9;

/** A subscription's place in a consumer group, over rebalances and failures of the client. */
export class KafkaConsumer implements DriverConsumer {
  readonly #partitions = new Map<string, Progress>();
  readonly #stopping = new AbortController();
  readonly #closed = deferred();
  readonly #heartbeatMs: number;
  readonly #health: HealthTracker;
  readonly #retention: RetentionWatch;
  #member: KafkaMember | undefined;
  /** Ends the present member, after which another joins. */
  #ended = new AbortController();
  #lease: Lease | undefined;
  #running: Promise<void> | undefined;

  constructor(
    readonly client: KafkaClient,
    readonly request: ConsumeRequest,
    readonly sessionTimeoutMs: number,
    readonly runtime: Runtime,
  ) {
    this.#heartbeatMs = Math.floor(sessionTimeoutMs / 10);
    this.#health = new HealthTracker(runtime);
    this.#retention = new RetentionWatch(client, request, runtime, sessionTimeoutMs / 2);
  }

  /** Resolves with the first assignment, and rejects if the first member fails before it. */
  start(): Promise<void> {
    const started = deferred();
    let hasJoined = false;
    const joined = (): void => {
      hasJoined = true;
      started.resolve();
    };
    this.#running = retry(this.runtime, () => this.#beMember(joined), {
      attempts: Number.POSITIVE_INFINITY,
      signal: this.#stopping.signal,
      retryable: () => hasJoined,
      onRetry: (error) => {
        this.#health.failed(error);
        this.request.failed(error);
      },
    }).catch(started.reject);
    return started.promise;
  }

  /** The life of one member: it joins, receives until the close or until its client gives up, and leaves. */
  async #beMember(joined: () => void): Promise<void> {
    // Before the join, because a client moves an offset that is out of range without a word.
    await abortable(this.#retention.checkCommitted(this.request.topics), this.#stopping.signal);
    const ended = (this.#ended = new AbortController());
    const end = (error: unknown): void => {
      ended.abort(error);
    };
    const left = deferred();
    const member: KafkaMember = this.client.member({
      group: this.request.group,
      topics: this.request.topics,
      sessionTimeoutMs: this.sessionTimeoutMs,
      heartbeatMs: this.#heartbeatMs,
      assigned: (partitions) => {
        if (this.#member === member) {
          const isFirst = this.#lease === undefined;
          const gained = partitions.filter((one) => !this.#partitions.has(nameOf(one)));
          if (!isFirst) void this.#retention.checkCommitted(gained.map(({ topic }) => topic));
          this.#assign(partitions);
          this.#confirmed(this.runtime.monotonic());
        }
        joined();
      },
      receive: async (record, pause) => {
        const isOpen = (): boolean => !ended.signal.aborted && !this.#stopping.signal.aborted;
        if (isOpen() && this.#lease?.isHeld() === false) end(this.#lease.signal.reason);
        if (isOpen()) this.#deliver(record);
        const room = isOpen() ? this.request.room() : left.promise;
        if (pause === undefined) await room;
        else if (!(await this.#comesSoon(room))) {
          // A client whose callback waits takes no part in rebalances, and KafkaJS sends no heartbeats either.
          const resume = pause();
          room
            .then(() => {
              if (isOpen()) resume();
            })
            .catch(end);
        }
      },
      ended: end,
    });
    this.#member = member;
    const renewals = this.#startRenewals();
    try {
      await abortable(
        member.join().then(() => this.#closed.promise),
        ended.signal,
      );
      await this.#commit('progress');
    } catch (cause) {
      throw new BrokerError('BROKER_UNAVAILABLE', `receiving from Kafka failed: ${describeError(cause)}`, {
        cause,
      });
    } finally {
      ended.abort();
      void renewals.stop(0);
      this.#lease?.release();
      this.#lease = undefined;
      this.#member = undefined;
      this.#assign([]);
      left.resolve();
      await settleWithin(this.runtime, this.sessionTimeoutMs, member.leave().catch(this.request.failed));
    }
  }

  #startRenewals(): Loop {
    const everyMs = this.sessionTimeoutMs / 4;
    return startLoop({
      runtime: this.runtime,
      what: 'committing',
      firstDelayMs: everyMs,
      // A commit waits behind a rebalance, which may take a session.
      turnTimeoutMs: 2 * this.sessionTimeoutMs,
      keepAlive: false,
      turn: () => this.#commit('all').then(() => everyMs),
      report: (error) => {
        this.#ended.abort(error);
      },
    });
  }

  /** The server had this member at `sentAtMs` or later. */
  #confirmed(sentAtMs: number): void {
    this.#health.succeeded();
    if (this.#lease?.isHeld() === true) {
      this.#lease.renewed(sentAtMs);
      return;
    }
    const what = `the session in group ${JSON.stringify(this.request.group)}`;
    const lease = new Lease({
      runtime: this.runtime,
      what,
      leaseMs: LEASE_SHARE * this.sessionTimeoutMs,
      sentAtMs,
    });
    this.#lease = lease;
    onAbort(lease.signal, () => {
      this.#health.failed(lease.signal.reason);
      // An idle member may only be in a long rebalance, which its leaving would make longer.
      if ([...this.#partitions.values()].some(({ unfinished }) => unfinished.size > 0))
        this.#ended.abort(lease.signal.reason);
    });
  }

  #assign(partitions: readonly KafkaPartition[]): void {
    const assigned = new Map(partitions.map((one) => [nameOf(one), one]));
    for (const [name, { revoked }] of this.#partitions) {
      if (assigned.delete(name)) continue;
      revoked.abort();
      this.#partitions.delete(name);
    }
    for (const [name, { topic, partition }] of assigned)
      this.#partitions.set(name, { topic, partition, unfinished: new Map(), revoked: new AbortController() });
  }

  #deliver(record: FetchedRecord): void {
    const { offset } = record;
    const progress = this.#partitions.get(nameOf(record));
    if (progress === undefined) return;
    if (progress.next !== undefined && offset > progress.next)
      this.#retention.checkGap(record, progress.next);
    progress.next = offset + 1n;
    // After a rebalance the client begins again at the committed offset, also in partitions that stayed. Once a finished
    // record is repeated, all later ones must follow it again, or its key would end with an old message.
    if (progress.unfinished.has(offset) && offset <= (progress.delivered ?? offset)) return;
    const copy = Symbol();
    progress.unfinished.set(offset, copy);
    progress.delivered = offset;
    this.request.deliver({
      record: fromKafka(record),
      origin: `${nameOf(record)}:${offset}`,
      signal: progress.revoked.signal,
      acknowledge: () => {
        if (progress.unfinished.get(offset) === copy) progress.unfinished.delete(offset);
        // The next message of the key does not wait for it. The next commit makes up for one that failed.
        void this.#commit('progress');
      },
    });
  }

  /** Commits the offsets that have moved, or all of them. Never rejects. */
  readonly #commit = coalesce<'progress' | 'all', undefined>(async (wanted) => {
    const [member, { signal }, sentAtMs] = [this.#member, this.#ended, this.runtime.monotonic()];
    const due = new Map<Progress, KafkaOffset>();
    for (const progress of this.#partitions.values()) {
      const { topic, partition, unfinished, next, committed } = progress;
      if (next === undefined) continue;
      const offset = [...unfinished.keys()].reduce((lowest, one) => (one < lowest ? one : lowest), next);
      if (offset !== committed || wanted.includes('all')) due.set(progress, { topic, partition, offset });
    }
    if (member === undefined || (due.size === 0 && !wanted.includes('all'))) return [];
    try {
      // A member that has received nothing has nothing to lose.
      if (due.size > 0) await abortable(member.commit([...due.values()]), signal);
      if (this.#lease !== undefined) this.#confirmed(sentAtMs);
      for (const [progress, { offset }] of due) progress.committed = offset;
    } catch (error) {
      const hasMoved = [...due].some(([{ committed }, { offset }]) => offset !== committed);
      if (hasMoved && !signal.aborted) this.request.failed(error);
    }
    return [];
  });

  /** A pause drops what was fetched, so a short wait is cheaper. */
  async #comesSoon(room: Promise<unknown>): Promise<boolean> {
    const late = deferred<boolean>();
    const timer = this.runtime.setTimer(this.#heartbeatMs, () => {
      late.resolve(false);
    });
    return Promise.race([room.then(() => true), late.promise]).finally(() => {
      timer.cancel();
    });
  }

  readonly health = (): Health => this.#health.health();

  readonly stop = (): Promise<void> => {
    this.#stopping.abort();
    return Promise.resolve();
  };

  readonly close = async (): Promise<void> => {
    await this.stop();
    this.#closed.resolve();
    await this.#running;
  };
}

function nameOf({ topic, partition }: KafkaPartition): string {
  return `${topic}:${partition}`;
}
