import { deadline } from '@quorate/runtime';
import { unstoppableDeadline } from '@quorate/runtime/internal';
import { campaignQuorum } from '../core/election.js';
import { announcement, surveyRequest } from '../core/messages.js';
import type { Position } from '../core/position.js';
import { ReplicationError } from '../errors.js';
import { PageSender } from '../log/page-sender.js';
import type { ReplicaLog } from '../log/replica-log.js';
import { Candidate } from './candidate.js';
import { PrimaryFollower } from './follower.js';
import type { Group } from './group.js';
import { answerCandidates, answerReplicas, handleAnnouncements } from './handlers.js';
import type { Leadership } from './leadership.js';
import { type NodeParts, NodeState, tokenOf } from './state.js';

/** How long `close` waits for replicas to copy writes that only this node has. */
const DRAIN_MS = 25_000;
/** Many short checks find a test's still clock soon, and do not mistake one pause of the process for it. */
const STILL_CLOCK = { checks: 50, everyMs: 1 };

/**
 * A node of a group with one primary. Its three parts share one {@link NodeState}, and run until the node is closed.
 *
 * ```text
 * follower.ts    copies the log of the known primary
 * candidate.ts   waits for a chance to become the primary, campaigns, and then leads (leadership.ts)
 * handlers.ts    answers the other nodes
 * ```
 */
export class PrimaryNode<T> {
  readonly #parts: NodeParts<T>;
  readonly #group: Group;
  readonly #log: ReplicaLog;
  readonly #state: NodeState;
  readonly #follower: PrimaryFollower<T>;
  readonly #candidate: Candidate<T>;
  readonly #pages: PageSender;
  /** How many writes of this node wait for the answer of another one. */
  #forwarded = 0;
  #isClosing = false;

  constructor(parts: NodeParts<T>) {
    const state = new NodeState(parts.group);
    this.#parts = parts;
    this.#group = parts.group;
    this.#log = parts.log;
    this.#state = state;
    this.#follower = new PrimaryFollower(parts, state, () => {
      this.#candidate.keepWaiting();
    });
    this.#candidate = new Candidate(parts, state);
    handleAnnouncements(parts, state, this.#follower);
    this.#pages = new PageSender(parts.log, parts.group.runtime, parts.group.suspectMs);
    answerCandidates(parts, state);
    answerReplicas(parts, state, this.#pages);
  }

  get log(): ReplicaLog {
    return this.#log;
  }

  /** The current primary, as far as this node knows. */
  get primary(): string | undefined {
    return this.#state.primary?.id;
  }

  /** Whether it leads, or has lately heard from a node that leads or is about to. */
  get hasPrimary(): boolean {
    return this.#state.hasPrimary;
  }

  /** How far the first copy of the log has come, from 0 to 1. */
  get copied(): number {
    const { primaryLast } = this.#follower;
    return primaryLast === 0 ? 0 : this.#log.last.seq / primaryLast;
  }

  /** An error while this node does not keep up with the primary, or cannot read the entries that a member needs. */
  shortfall(): Error | undefined {
    return this.leadership === undefined ? this.#follower.shortfall() : this.#pages.shortfall();
  }

  /** Its own leadership, while it leads. */
  get leadership(): Leadership | undefined {
    return this.#state.leadership;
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
    return this.#state.stopped;
  }

  /** Resolves when a primary came or went, when this node has new entries, or after `timeoutMs`. */
  news(timeoutMs: number, signal: AbortSignal): Promise<void> {
    return this.#state.changed.wait(timeoutMs, signal);
  }

  /** No fail-over takes back the entries of this copy up to here. */
  get commit(): number {
    const { notes, last } = this.#log;
    return Math.min(
      last.seq,
      Math.max(notes.commit, this.#follower.commit, this.#state.leadership?.commit ?? 0),
    );
  }

  /** Like `news`, but on the primary too it resolves when the log or its commit has moved. */
  moved(timeoutMs: number, signal: AbortSignal | undefined): Promise<void> {
    return this.#state.leadership?.moved(timeoutMs, signal) ?? this.#state.changed.wait(timeoutMs, signal);
  }

  /** A place in the log as the token or version that users get. */
  tokenOf(position: Position): string {
    return tokenOf(this.#parts, position);
  }

  /** Stops leading, and lets the others know. */
  resign(leadership: Leadership): void {
    const { transport, others } = this.#group;
    leadership.stop('it stepped down');
    transport.broadcast('resigned', announcement.encode(leadership.epoch), others);
  }

  /** The error for a leadership that ends with writes that only this node may have. */
  incompleteTransfer({ commit }: Leadership): ReplicationError {
    return new ReplicationError(
      'HANDOVER_INCOMPLETE',
      `too few replicas have the entries after ${String(commit)}, up to ${String(this.#log.last.seq)}. They stay in the store ` +
        `of ${this.#group.self}; if a failover takes them back, they go to its onLostWrites`,
    );
  }

  /** Sends a write to the primary. A node that closes sends no further ones, because it could not wait for their answers. */
  async forward<R>(send: () => Promise<R>): Promise<R> {
    if (this.#isClosing) throw new ReplicationError('CLOSED', 'this replica is closed');
    this.#forwarded++;
    try {
      return await send();
    } finally {
      this.#answered();
    }
  }

  #answered(): void {
    if (--this.#forwarded === 0 && this.#isClosing) this.#state.changed.notifyAll();
  }

  /** Hands over the role of the primary, if it has it, and lets the writes in flight get their answers. */
  async drain(drainMs = DRAIN_MS): Promise<void> {
    const { runtime, report, heartbeatMs, suspectMs } = this.#group;
    const { leadership } = this.#state;
    this.#isClosing = true;
    using limit = deadline(runtime, drainMs);
    if (leadership !== undefined) {
      if (!(await leadership.transfer(limit.signal, { leaving: true })) && leadership.hasUncopiedWrites)
        report(this.incompleteTransfer(leadership));
      this.resign(leadership);
    }
    this.#candidate.withdraw();
    // A test may close its nodes without advancing its clock.
    using answers = unstoppableDeadline(runtime, limit.remainingMs(), limit.signal, STILL_CLOCK);
    await this.#awaitForwarders(answers.signal);
    // A primary that has just resigned still answers, and a silent one is not worth the whole time to drain.
    const graceEndsMs = runtime.monotonic() + suspectMs / 2;
    const mayAnswer = (): boolean => this.hasPrimary || runtime.monotonic() < graceEndsMs;
    while (this.#forwarded > 0 && mayAnswer() && !answers.signal.aborted)
      await this.news(heartbeatMs, answers.signal);
  }

  /**
   * Members forward writes until they learn that this node has resigned. After one round trip all of these have arrived and are
   * refused, so their senders can repeat them at the next primary. A closed connection would leave their outcome unknown.
   */
  async #awaitForwarders(signal: AbortSignal): Promise<void> {
    const { transport, others, suspectMs } = this.#group;
    const question = surveyRequest.encode({ epoch: 0, leased: false });
    await Promise.allSettled(
      others
        .filter((id) => this.#state.forwarders.has(id))
        .map((id) => transport.request(id, 'survey', question, { timeoutMs: suspectMs / 2, signal })),
    );
  }

  async stop(reason: ReplicationError): Promise<void> {
    if (this.#state.leadership !== undefined) this.resign(this.#state.leadership);
    this.#state.stop(reason);
    await Promise.all([this.#follower.stop(), this.#candidate.stop()]);
  }
}
