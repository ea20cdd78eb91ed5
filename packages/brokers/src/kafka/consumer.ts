// Kafka acknowledges a partition up to an offset, and a subscription finishes its messages in any order. So each partition
// is committed up to its oldest unfinished message: after a crash later ones come again, and none is passed over.
//
// No client tells when the server has ended its session. A commit that succeeds shows that it had not, and extends it, so
// commits also renew a lease on this member's own clock. Without a valid lease the member hands nothing to its handlers.
// Before each commit it reads the group's offsets. They vanish with their topic, and must not be committed to a new one of that name.
// The topic can still go between the two requests, so an idle member only reads.
import type { ConsumeRequest, DriverConsumer } from '@quorate/brokers';
import { abortable, deferred, type Health, onAbort, retry, type Runtime } from '@quorate/runtime';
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
  type KafkaClient,
  type KafkaMember,
  type KafkaOffset,
  type KafkaPartition,
  partitionName,
} from './client.js';
import { clientFailure, isRefusal, isUnknownTopic } from './failures.js';
import { fromKafka, type RecordFormat } from './records.js';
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

/** The partitions whose offsets renew the lease. A client that cannot read offsets has no other sign of life. */
const renewalOf = (member: KafkaMember): 'busy' | 'all' => (member.committed === undefined ? 'all' : 'busy');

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
  /** The check of the offsets that is under way. */
  #reading: Promise<void> | undefined;
  #running: Promise<void> | undefined;

  constructor(
    readonly client: KafkaClient,
    readonly request: ConsumeRequest,
    readonly sessionTimeoutMs: number,
    readonly runtime: Runtime,
    readonly format: RecordFormat,
  ) {
    this.#heartbeatMs = Math.floor(sessionTimeoutMs / 10);
    this.#health = new HealthTracker(runtime);
    this.#retention = new RetentionWatch(client, request, runtime, sessionTimeoutMs / 2);
  }

  /** Resolves with the first assignment, and rejects if the first member fails before it. A missing topic gets a session to appear. */
  start(): Promise<void> {
    const started = deferred();
    let hasJoined = false;
    const joined = (): void => {
      hasJoined = true;
      started.resolve();
    };
    let firstMissAtMs: number | undefined;
    const mayAppear = (now: number): boolean => now - (firstMissAtMs ??= now) < this.sessionTimeoutMs;
    this.#running = retry(this.runtime, () => this.#beMember(joined), {
      attempts: Number.POSITIVE_INFINITY,
      signal: this.#stopping.signal,
      retryable: (error) => hasJoined || (isUnknownTopic(error) && mayAppear(this.runtime.monotonic())),
      onRetry: (error) => {
        if (!hasJoined) return;
        this.#health.failed(error);
        this.request.failed(error);
      },
    }).catch(started.reject);
    return started.promise;
  }

  /** The life of one member: it joins, receives until the close or until its client gives up, and leaves. */
  async #beMember(joined: () => void): Promise<void> {
    const ended = (this.#ended = new AbortController());
    const end = (error: unknown): void => {
      ended.abort(error);
    };
    // Before the join, because a client moves an offset that is out of range without a word.
    const checked = this.#retention.checkCommitted(this.request.topics, (error) => {
      // The join tells of other failures, but Confluent's client would wait for a missing ACL for ever.
      if (isRefusal(error)) end(error);
    });
    await abortable(checked, this.#stopping.signal);
    if (ended.signal.aborted) throw clientFailure(this.client, 'receiving from Kafka', ended.signal.reason);
    const left = deferred();
    const member: KafkaMember = this.client.member({
      group: this.request.group,
      topics: this.request.topics,
      sessionTimeoutMs: this.sessionTimeoutMs,
      heartbeatMs: this.#heartbeatMs,
      assigned: (partitions) => {
        if (this.#member === member) {
          const isFirst = this.#lease === undefined;
          const gained = partitions.filter((one) => !this.#partitions.has(partitionName(one)));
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
      failed: (error) => {
        if (!ended.signal.aborted) this.request.failed(clientFailure(this.client, 'a request', error));
      },
      ended: end,
    });
    this.#member = member;
    const renewals = this.#startRenewals(ended);
    try {
      await abortable(
        member.join().then(() => this.#closed.promise),
        ended.signal,
      );
      await this.#commit('progress');
    } catch (cause) {
      const topics = isUnknownTopic(cause) ? ` ${JSON.stringify(this.request.topics)}` : '';
      throw clientFailure(this.client, `receiving${topics} from Kafka`, cause);
    } finally {
      ended.abort();
      void renewals.stop(0);
      this.#lease?.release();
      this.#lease = undefined;
      this.#member = undefined;
      this.#reading = undefined;
      this.#assign([]);
      left.resolve();
      await settleWithin(this.runtime, this.sessionTimeoutMs, member.leave().catch(this.request.failed));
    }
  }

  #startRenewals(ended: AbortController): Loop {
    const everyMs = this.sessionTimeoutMs / 4;
    return startLoop({
      runtime: this.runtime,
      what: 'committing',
      firstDelayMs: everyMs,
      // A commit waits behind a rebalance, which may take a session.
      turnTimeoutMs: 2 * this.sessionTimeoutMs,
      keepAlive: false,
      turn: async () => {
        if (this.#lease === undefined) return everyMs;
        const dueAtMs = this.runtime.monotonic() + everyMs;
        await this.#commit('all');
        return Math.max(0, dueAtMs - this.runtime.monotonic());
      },
      report: (error) => {
        ended.abort(error);
      },
    });
  }

  /**
   * Ends the member if the group has lost its offsets. For a member with nothing to commit, the server's answer is the sign of
   * life.
   */
  async #checkOffsets(member: KafkaMember, ended: AbortController): Promise<void> {
    const sentAtMs = this.runtime.monotonic();
    const own = [...this.#partitions.values()].map(({ topic, partition }) => ({ topic, partition }));
    const asked = own.length > 0 ? own : this.request.topics.map((topic) => ({ topic, partition: 0 }));
    try {
      if (member.committed !== undefined && !(await this.#retention.keepsOffsets(member.committed(asked))))
        ended.abort(new Error('the group has lost its offsets'));
      if (ended.signal.aborted || this.#due(renewalOf(member)).size > 0) return;
      // The answer does not show a membership, so it revives no lease: the first record then makes the member join again.
      if (this.#lease?.isHeld() === true) this.#lease.renewed(sentAtMs);
      this.#health.succeeded();
    } catch (error) {
      if (isRefusal(error)) ended.abort(error);
      else if (!ended.signal.aborted && this.#lease?.isHeld() === false) {
        const failure = clientFailure(this.client, 'reading the offsets', error);
        this.#health.failed(failure);
        this.request.failed(failure);
      }
    }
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
      if ([...this.#partitions.values()].every(({ unfinished }) => unfinished.size === 0)) return;
      this.#ended.abort(lease.signal.reason);
      this.#assign([]);
    });
  }

  #assign(partitions: readonly KafkaPartition[]): void {
    const assigned = new Map(partitions.map((one) => [partitionName(one), one]));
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
    const progress = this.#partitions.get(partitionName(record));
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
      ...fromKafka(record, this.format),
      signal: progress.revoked.signal,
      acknowledge: () => {
        if (progress.unfinished.get(offset) === copy) progress.unfinished.delete(offset);
        // The next message of the key does not wait for it. The next commit makes up for one that failed.
        void this.#commit('progress');
      },
    });
  }

  /** The offsets that have moved, also those of partitions with unfinished messages, or all. */
  #due(wanted: 'progress' | 'busy' | 'all'): Map<Progress, KafkaOffset> {
    const due = new Map<Progress, KafkaOffset>();
    for (const progress of this.#partitions.values()) {
      const { topic, partition, unfinished, next, committed } = progress;
      if (next === undefined) continue;
      const offset = [...unfinished.keys()].reduce((lowest, one) => (one < lowest ? one : lowest), next);
      const renews = wanted === 'all' || (wanted === 'busy' && unfinished.size > 0);
      if (offset !== committed || renews) due.set(progress, { topic, partition, offset });
    }
    return due;
  }

  /** Waits a short time for a check of the offsets. A slow check must not cost a working member its lease. */
  async #checkInTime(member: KafkaMember, ended: AbortController): Promise<void> {
    const reading: Promise<void> = (this.#reading ??= this.#checkOffsets(member, ended).finally(() => {
      if (this.#reading === reading) this.#reading = undefined;
    }));
    await settleWithin(this.runtime, this.sessionTimeoutMs / 4, reading);
  }

  /** Commits the offsets that have moved, or all of them. Never rejects. */
  readonly #commit = coalesce<'progress' | 'all', undefined>(async (wanted) => {
    const [member, ended, renews] = [this.#member, this.#ended, wanted.includes('all')];
    if (member === undefined || (!renews && this.#due('progress').size === 0)) return [];
    await this.#checkInTime(member, ended);
    const [due, { signal }, sentAtMs] = [
      this.#due(renews ? renewalOf(member) : 'progress'),
      ended,
      this.runtime.monotonic(),
    ];
    if (ended.signal.aborted || due.size === 0) return [];
    try {
      await abortable(member.commit([...due.values()]), signal);
      if (this.#lease !== undefined) this.#confirmed(sentAtMs);
      for (const [progress, one] of due) {
        progress.committed = one.offset;
        this.#retention.noteCommitted(one);
      }
    } catch (error) {
      const hasMoved = [...due].some(([{ committed }, { offset }]) => offset !== committed);
      // Confluent's client only logs that it may not fetch.
      if (isRefusal(error)) ended.abort(error);
      else if (hasMoved && !signal.aborted) this.request.failed(error);
    }
    return [];
  });

  /** A pause drops what was fetched, so a short wait is cheaper. */
  async #comesSoon(room: Promise<unknown>): Promise<boolean> {
    // Most records find room at once, and need no timer.
    if ((await Promise.race([room, Promise.resolve('full')])) !== 'full') return true;
    const late = deferred<boolean>();
    const timer = this.runtime.setTimer(this.#heartbeatMs, () => {
      late.resolve(false);
    });
    return Promise.race([room.then(() => true), late.promise]).finally(() => {
      timer.cancel();
    });
  }

  readonly checkLease = (): void => void this.#lease?.isHeld();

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
