import { setMaxListeners } from 'node:events';
import { deadline, describeError, linkSignals, onAbort } from '@quorate/runtime';
import { CLOSE_GRACE_MS, type Loop, type Turn } from '@quorate/runtime/internal';
import type { Unsubscribe } from '@quorate/transport';
import { inBackground } from '../support/background.js';
import { Condition } from '../support/condition.js';
import type { Codec, LostWrite, PrimaryLease, PrimaryOptions } from '../contract.js';
import {
  announcement,
  changeAnswer,
  changeRequest,
  encodeFailure,
  foundAnswer,
  keyRequest,
  pullAnswer,
  pullRequest,
  surveyAnswer,
  surveyRequest,
} from '../core/messages.js';
import { campaignQuorum } from '../core/election.js';
import { withOrigin } from '../core/group-token.js';
import { expiryOf, formatToken, isExpiry, type Position } from '../core/position.js';
import { transactionRequest } from '../core/transactions.js';
import { expiring } from '../data/source.js';
import { ReplicationError } from '../errors.js';
import { replicationEvents } from '../events.js';
import type { Entry } from '../store.js';
import { campaign, recallPromises } from './campaign.js';
import { catchUp } from './catch-up.js';
import type { Group } from './group.js';
import { HoldUp } from './hold-up.js';
import { Leadership } from './leadership.js';
import type { ReplicaLog } from '../log/replica-log.js';
import { stretchOf } from '../log/entry-range.js';

/** The parts of a node. */
export interface NodeParts<T> {
  readonly group: Group;
  readonly log: ReplicaLog;
  readonly codec: Codec<T>;
  readonly keepEntries: number;
  readonly lease: PrimaryOptions<T>['lease'];
  readonly onLostWrites: PrimaryOptions<T>['onLostWrites'];
}

/** How long `close` waits for replicas to copy writes that only this node has. */
const DRAIN_MS = 25_000;

/**
 * A node of a group with one primary. Two loops run until it is closed: one follows the known primary, the other waits
 * for a chance to become the primary.
 */
export class PrimaryNode<T> {
  readonly #parts: NodeParts<T>;
  readonly #group: Group;
  readonly #log: ReplicaLog;
  /** Something changed: a primary came or went, or this node has new entries. */
  readonly #news: Condition;
  readonly #holdUp: HoldUp;
  /** Whether the members have told what this node may have promised before its store changed. */
  #hasRecalled = false;
  readonly #closing = new AbortController();
  readonly #following: Loop;
  readonly #standing: Loop;
  /** Tells the loop that waits for a chance to lead that a primary is alive, so the wait is no hang. */
  #stillWaiting: (() => void) | undefined;
  #primary: { readonly id: string; readonly epoch: number } | undefined;
  #leadership: Leadership | undefined;
  /** When this node last heard from a primary, or from a node that is about to become one. */
  #heardMs = -Infinity;
  /** The primary's last entry, as of its last answer. */
  #primaryLast = 0;
  /** The commit of a primary, as far as this log agrees with it. The notes only get it with the next entries. */
  #heardCommit = 0;

  constructor(parts: NodeParts<T>) {
    this.#parts = parts;
    this.#group = parts.group;
    this.#log = parts.log;
    this.#news = new Condition(parts.group.runtime);
    this.#holdUp = new HoldUp(parts.group, parts.log);
    // Every call under way adds a listener, and there may be any number of calls.
    setMaxListeners(0, this.#closing.signal);
    this.#listen();
    const { group } = parts;
    this.#following = inBackground(group, {
      what: 'following the primary',
      turn: (turn) => this.#follow(turn),
    });
    this.#standing = inBackground(group, {
      what: 'standing for election',
      turn: (turn) => this.#stand(turn),
    });
  }

  get log(): ReplicaLog {
    return this.#log;
  }

  /** The current primary, as far as this node knows. */
  get primary(): string | undefined {
    return this.#primary?.id;
  }

  /** Whether it leads, or has lately heard from a node that leads or is about to. */
  get hasPrimary(): boolean {
    const { runtime, suspectMs } = this.#group;
    return this.#leadership !== undefined || runtime.monotonic() - this.#heardMs < suspectMs;
  }

  /** How far the first copy of the log has come, from 0 to 1. */
  get copied(): number {
    return this.#primaryLast === 0 ? 0 : this.#log.last.seq / this.#primaryLast;
  }

  /** Its own leadership, while it leads. */
  get leadership(): Leadership | undefined {
    return this.#leadership;
  }

  /** How many members this node reaches, and how many it takes to choose a primary. */
  describeReach(): string {
    const { members, transport, sets } = this.#group;
    const up = transport.peers().filter((peer) => peer.up && members.includes(peer.id)).length + 1;
    const reached = `it reaches ${String(up)} of ${String(members.length)} members, itself included`;
    if (this.#log.last.seq === 0) return `${reached}, and a new group needs all of them once`;
    const needed = Math.max(...sets.map((set) => campaignQuorum(set, this.#parts.lease !== undefined)));
    return `${reached}, and ${String(needed)} are needed to choose a primary`;
  }

  /** Aborts when the node is closed or cannot go on. The reason is the error for callers. */
  get stopped(): AbortSignal {
    return this.#closing.signal;
  }

  /** Resolves when a primary came or went, when this node has new entries, or after `timeoutMs`. */
  news(timeoutMs: number, signal: AbortSignal): Promise<void> {
    return this.#news.wait(timeoutMs, signal);
  }

  /** No fail-over takes back the entries of this copy up to here. */
  get commit(): number {
    const { notes, last } = this.#log;
    return Math.min(last.seq, Math.max(notes.commit, this.#heardCommit, this.#leadership?.commit ?? 0));
  }

  /** Like `news`, but on the primary too it resolves when the log or its commit has moved. */
  moved(timeoutMs: number, signal: AbortSignal | undefined): Promise<void> {
    return this.#leadership?.moved(timeoutMs, signal) ?? this.#news.wait(timeoutMs, signal);
  }

  /** A place in the log as the token or version that users get. */
  tokenOf(position: Position): string {
    const origin = this.#group.originInTokens ? this.#log.lineage.origin : undefined;
    return withOrigin(formatToken(position), origin?.id);
  }

  /** Stops leading, and lets the others know. */
  resign(leadership: Leadership): void {
    const { transport, others } = this.#group;
    leadership.stop('it stepped down');
    transport.broadcast('resigned', announcement.encode(leadership.epoch), others);
  }

  /** The error for a leadership that ends with writes that only this node may have. */
  incompleteHandOver({ commit }: Leadership): ReplicationError {
    return new ReplicationError(
      'HANDOVER_INCOMPLETE',
      `too few replicas have the entries after ${String(commit)}, up to ${String(this.#log.last.seq)}. They stay in the store ` +
        `of ${this.#group.self}; if a fail-over takes them back, they go to its onLostWrites`,
    );
  }

  /** Hands over the role of the primary, if it has it. */
  async drain(drainMs = DRAIN_MS): Promise<void> {
    const leadership = this.#leadership;
    if (leadership === undefined) return;
    const { runtime, report } = this.#group;
    using limit = deadline(runtime, drainMs);
    if (!(await leadership.handOver(limit.signal, { leaving: true })) && leadership.hasUncopiedWrites)
      report(this.incompleteHandOver(leadership));
    this.resign(leadership);
  }

  async stop(reason: ReplicationError): Promise<void> {
    if (this.#leadership !== undefined) this.resign(this.#leadership);
    this.#closing.abort(reason);
    this.#news.notifyAll();
    await Promise.all([this.#following.stop(CLOSE_GRACE_MS), this.#standing.stop(CLOSE_GRACE_MS)]);
  }

  // Requests of other nodes.

  #listen(): void {
    const { transport } = this.#group;
    const failure = (error: unknown): Uint8Array =>
      encodeFailure(
        error instanceof ReplicationError
          ? error
          : new ReplicationError('UNKNOWN_OUTCOME', `the primary failed: ${describeError(error)}`),
      );
    const leading = (): Leadership => {
      if (this.#leadership !== undefined) return this.#leadership;
      throw new ReplicationError('NO_PRIMARY', `${this.#group.self} is not the primary`);
    };
    const subscribe = (channel: string, hear: (from: string, epoch: number) => void): Unsubscribe =>
      transport.subscribe(channel, ({ from, body }) => {
        if (this.#group.members.includes(from)) hear(from, announcement.decode(body));
      });
    subscribe('primary', (from, epoch) => {
      this.#hearPrimary(from, epoch);
    });
    // A member that promised a later epoch, perhaps to a candidate that failed, cannot follow this one any more.
    subscribe('promised', (from, epoch) => {
      if (epoch > (this.#leadership?.epoch ?? epoch)) {
        this.#leadership?.stop(`${from} has promised epoch ${String(epoch)}`);
      }
    });
    subscribe('held-up', (from, epoch) => {
      if (epoch === this.#leadership?.epoch) this.#leadership.hear(from);
    });
    subscribe('candidate', (_, epoch) => {
      if (epoch === this.#log.epoch) this.#heardMs = this.#group.runtime.monotonic();
    });
    subscribe('resigned', (from, epoch) => {
      if (this.#primary?.id !== from || this.#primary.epoch !== epoch) return;
      this.#primary = undefined;
      this.#heardMs = -Infinity;
      this.#news.notifyAll();
    });
    transport.respond('survey', async ({ body }) =>
      surveyAnswer.encode(await this.#answerSurvey(surveyRequest.decode(body))),
    );
    transport.respond('pull', async ({ from, body, signal }) =>
      pullAnswer.encode(await this.#leadership?.pull(from, pullRequest.decode(body), signal)),
    );
    transport.respond('copy', async ({ body }) => {
      const { epoch, after } = pullRequest.decode(body);
      if (epoch !== this.#log.epoch || this.#log.lagging) return pullAnswer.encode(undefined);
      const stretch = await stretchOf(this.#log, after, transport.capabilities.maxPayload);
      return pullAnswer.encode({ ...stretch, commit: this.#log.notes.commit });
    });
    transport.respond('write', ({ body }) =>
      Promise.resolve(changeRequest.decode(body))
        .then((change) => leading().write(change))
        .then((result) => changeAnswer.encode(result), failure),
    );
    transport.respond('transact', ({ body }) =>
      Promise.resolve(transactionRequest.decode(body))
        .then((transaction) => leading().write(transaction))
        .then((result) => changeAnswer.encode(result), failure),
    );
    transport.respond('read', ({ body, signal }) =>
      Promise.resolve(keyRequest.decode(body))
        .then((key) => leading().readNewest(key, signal))
        .then((found) => foundAnswer.encode(found), failure),
    );
  }

  async #answerSurvey({
    epoch,
    leased,
  }: {
    readonly epoch: number;
    readonly leased: boolean;
  }): Promise<Parameters<typeof surveyAnswer.encode>[0]> {
    const { runtime } = this.#group;
    const { hasPrimary } = this;
    const granted = epoch > 0 && (leased || !hasPrimary) && (await this.#log.promise(epoch));
    if (granted) {
      this.#leadership?.stop('another node was elected');
      this.#primary = undefined;
      this.#heardMs = runtime.monotonic();
    }
    const { last, complete, lagging } = this.#log;
    return { epoch: this.#log.epoch, granted, hasPrimary, last, complete, lagging };
  }

  #hearPrimary(id: string, epoch: number): void {
    const promised = Math.max(this.#log.epoch, this.#primary?.epoch ?? 0);
    if (epoch < promised) {
      this.#group.transport.broadcast('promised', announcement.encode(promised), [id]);
      return;
    }
    this.#heardMs = this.#group.runtime.monotonic();
    if (this.#primary?.epoch === epoch) {
      if (!this.stopped.aborted && this.#holdUp.isHeldUp())
        this.#group.transport.broadcast('held-up', announcement.encode(epoch), [id]);
      return;
    }
    this.#leadership?.stop(`${id} leads epoch ${String(epoch)}`);
    this.#primary = { id, epoch };
    this.#following.wake();
    this.#news.notifyAll();
  }

  // Following the primary.

  async #follow(turn: Turn): Promise<number> {
    const { self, heartbeatMs, runtime } = this.#group;
    const primary = this.#primary;
    if (primary === undefined || primary.id === self || this.stopped.aborted) return Infinity;
    try {
      await this.#pullFrom(primary, turn);
      return 0;
    } catch (error) {
      this.#failed(error);
      return Math.max(1, heartbeatMs * runtime.random());
    } finally {
      this.#holdUp.storing(false);
    }
  }

  async #recall(): Promise<void> {
    this.#hasRecalled = await recallPromises(this.#group, this.#log, this.#parts.lease !== undefined);
    if (!this.#hasRecalled)
      throw new ReplicationError(
        'NO_PRIMARY',
        `the store of ${this.#group.self} is new or set back, and too few members answer to tell who may lead; start the others`,
      );
  }

  /**
   * Pulls the log of one primary for as long as it stays the primary, starting at a place where both logs certainly
   * agree.
   */
  async #pullFrom(primary: { readonly id: string; readonly epoch: number }, turn: Turn): Promise<void> {
    const { transport, runtime, heartbeatMs, suspectMs } = this.#group;
    const { epoch } = primary;
    const log = this.#log;
    const { signal } = this.#closing;
    let agreed = log.notes.commit;
    /** The primary's last entry when this began. Nothing that this node acknowledged before and still counts is later. */
    let owed: number | undefined;
    while (this.#primary === primary && !signal.aborted && !turn.signal.aborted) {
      if (log.lineage.behind === true && !log.wentBack && !this.#hasRecalled) {
        await this.#recall();
        if (log.epoch > epoch && this.#primary === primary) this.#primary = undefined;
        continue;
      }
      const question = pullRequest.encode({ epoch, after: agreed, complete: log.complete });
      this.#holdUp.pulling();
      const answer = pullAnswer.decode(
        await transport.request(primary.id, 'pull', question, { timeoutMs: heartbeatMs + suspectMs, signal }),
      );
      if (answer === undefined) {
        if (this.#primary === primary) this.#primary = undefined;
        return;
      }
      this.#heardMs = runtime.monotonic();
      this.#primaryLast = answer.last;
      this.#holdUp.storing(true);
      agreed = await catchUp(log, epoch, agreed, answer, (entries) => this.#handOver(entries));
      this.#heardCommit = Math.min(answer.commit, agreed);
      if (agreed >= (owed ??= answer.last)) await log.caughtUp();
      turn.progress();
      this.#stillWaiting?.();
      this.#news.notifyAll();
      await this.#compact(answer.reaped);
    }
  }

  async #compact(reapable: number): Promise<void> {
    const { keepEntries } = this.#parts;
    const { notes, last } = this.#log;
    if (last.seq - notes.compacted <= 2 * keepEntries) return;
    const to = Math.min(notes.commit, last.seq - keepEntries);
    if (to > notes.compacted) await this.#log.compact(to, Math.min(to, reapable));
  }

  async #handOver(takenBack: readonly Entry[]): Promise<void> {
    // The next primary expires these keys again.
    const entries = takenBack.filter((entry) => !isExpiry(entry));
    if (entries.length === 0) return;
    const { name: group, self: node } = this.#group;
    const { codec, onLostWrites } = this.#parts;
    const writes = entries.map((entry): LostWrite<T> => ({
      key: entry.key,
      value: entry.value === undefined ? undefined : codec.decode(entry.value),
      version: this.tokenOf(entry),
      atMs: entry.atMs,
      ...expiring(expiryOf(entry)),
    }));
    await onLostWrites?.(writes);
    replicationEvents.lostWrites.publish({ group, node, count: writes.length });
  }

  // Becoming and being the primary.

  async #stand(turn: Turn): Promise<number> {
    if (this.stopped.aborted) return Infinity;
    const { runtime, heartbeatMs, membership } = this.#group;
    if (!membership.roster.serves) return heartbeatMs;
    const { lease = (stop: AbortSignal) => this.#silence(stop) } = this.#parts;
    using stop = linkSignals(this.stopped, turn.signal);
    this.#stillWaiting = turn.progress;
    let right: PrimaryLease | undefined;
    try {
      right = await lease(stop.signal);
      using either = linkSignals(right.signal, stop.signal);
      await this.#tryToLead(either.signal, turn);
    } catch (error) {
      this.#failed(error);
    }
    await right?.release().catch((error: unknown) => {
      this.#failed(error);
    });
    // A random delay, so that two candidates do not keep stopping each other.
    await this.#news.wait(heartbeatMs * (1 + 3 * runtime.random()), stop.signal);
    return 0;
  }

  /** Waits until no primary was heard for a while. Without a lease, that is when a node may campaign. */
  async #silence(stop: AbortSignal): Promise<PrimaryLease> {
    const { runtime, suspectMs, heartbeatMs } = this.#group;
    const patienceMs = suspectMs * (1 + runtime.random());
    for (let suspectedMs = -Infinity; ;) {
      stop.throwIfAborted();
      const nowMs = runtime.monotonic();
      const leftMs = patienceMs - (nowMs - this.#heardMs);
      // After a suspension, messages of the primary may be waiting to be read. So it takes two checks without one between them.
      if (leftMs <= 0 && nowMs - suspectedMs < heartbeatMs + suspectMs / 2)
        return { signal: stop, release: () => Promise.resolve() };
      suspectedMs = leftMs <= 0 ? nowMs : -Infinity;
      // The clock may not advance in less than a millisecond.
      await this.#news.wait(leftMs <= 0 ? heartbeatMs : Math.max(1, leftMs), stop);
    }
  }

  async #tryToLead(lease: AbortSignal, turn: Turn): Promise<void> {
    const leased = this.#parts.lease !== undefined;
    const group = this.#group;
    const epoch = await campaign(
      group,
      this.#log,
      leased,
      () => this.hasPrimary,
      (entries) => this.#handOver(entries),
    );
    if (epoch === undefined || lease.aborted) return;
    const leadership = await Leadership.begin(group, this.#log, epoch);
    const end = (): void => {
      leadership.stop('its lease is lost');
    };
    onAbort(lease, end);
    this.#leadership = leadership;
    this.#primary = { id: group.self, epoch };
    const { name, self: node } = group;
    replicationEvents.role.publish({ group: name, node, role: 'primary', epoch });
    this.#news.notifyAll();
    try {
      await leadership.lead(leased, () => {
        turn.progress();
        return this.#compact(leadership.everywhere);
      });
    } finally {
      leadership.stop('its store failed');
      this.#leadership = undefined;
      // Another node may have been elected meanwhile.
      if (this.primary === group.self) this.#primary = undefined;
    }
    const { message: reason } = leadership.stopped.reason as Error;
    replicationEvents.role.publish({ group: name, node, role: 'replica', epoch, reason });
  }

  #failed(error: unknown): void {
    if (this.#closing.signal.aborted) return;
    if (error instanceof ReplicationError && error.code === 'STORE_DIVERGED') this.#closing.abort(error);
    this.#group.report(error);
  }
}
