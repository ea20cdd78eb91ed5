import type { EntryKind, Index, Term } from '@quorate/durable-log';
import type { ProposalId, RefusalReason } from '@quorate/replicated-log';
import {
  type Configuration,
  decodeConfiguration,
  EffectBuffer,
  ElectionTimer,
  EntryLog,
  ForwardFilter,
  fromMembership,
  isVoter,
  members,
  NO_MEMBERS,
  ProposalsInDoubt,
  ReadRounds,
  type Voters,
} from '@quorate/replicated-log/core';
import { SeededRandom } from '@quorate/runtime';
import { ByteReader, ByteWriter } from '@quorate/runtime/bytes';
import type { NodeId } from '@quorate/transport';
import type { RaftMessage } from '../messages.js';
import type { CheckedOptions } from '../options.js';
import { Progress } from './progress.js';

/** The role of a node at the moment. A learner and a witness are followers. */
export type Role = 'follower' | 'pre-candidate' | 'candidate' | 'leader';

/** Messages that were dropped, by reason. */
export interface Dropped {
  /** From a node that is not in the configuration and had no reason to send it. */
  unknownNode: number;
  /** Of a term that is over. */
  staleTerm: number;
  /** With indices, terms or sizes that no correct node would send. */
  impossible: number;
  /** Commands forwarded twice. */
  duplicate: number;
}

const STATE_VERSION = 1;

/**
 * The state of a raft node, and the operations that several rules share. The neighbouring modules are the rules, each
 * with one subject. They build on each other in this order:
 *
 * ```
 *   state ◀── reads ◀── election ◀── replication ◀── proposals, configuration
 * ```
 */
export class RaftState {
  readonly id: NodeId;
  readonly options: CheckedOptions;
  readonly log: EntryLog;
  /** Messages to send, entries to write and to apply, and results, until the driver takes them. */
  readonly effects: EffectBuffer<RaftMessage>;
  readonly dropped: Dropped = { unknownNode: 0, staleTerm: 0, impossible: 0, duplicate: 0 };

  // Figure 2, persistent state
  term: Term = 0;
  vote: NodeId | undefined;

  role: Role = 'follower';
  leader: NodeId | undefined;
  /** The newest applied configuration, which is the one in force. */
  configuration: Configuration;
  voters: Voters = { incoming: [], outgoing: [] };
  /** The index of the newest configuration entry in the log, applied or not. */
  configurationIndex: Index = 0;

  /** Ticks since the start of this node. */
  ticks = 0;
  /** Restarts whenever this node hears from a leader, campaigns or, as leader, checks its quorum. */
  readonly electionTimer: ElectionTimer;

  /** Read barriers of this node's user and, at a leader, those of its followers. */
  readonly reads = new ReadRounds();
  /** Forwards that this node has received as a leader. */
  readonly forwards = new ForwardFilter();
  /** Numbers the forwards that this node has sent. */
  forwardSequence = 0;
  /** Proposals that an earlier leader may have committed. */
  readonly inDoubt = new ProposalsInDoubt();

  // Of a follower
  /** This node acknowledged entries up to here before a restart, and no longer has them. */
  lostUpTo: Index | undefined;
  /** The last answer that told a leader how far the logs match. */
  readonly accepted: { term: Term; match: Index } = { term: 0, match: 0 };

  // Of a candidate
  readonly votes = new Map<NodeId, boolean>();

  // Of a leader
  readonly progress = new Map<NodeId, Progress>();
  heartbeatElapsed = 0;
  /** The node that leadership is being handed to. */
  transferee: NodeId | undefined;
  transferElapsed = 0;
  /** Whether it has told a node to campaign at once in this term. */
  askedToCampaign = false;
  uncommittedBytes = 0;
  /** Whether peers may be behind: messages to them are built when the effects are taken, so that they batch. */
  replicationPending = false;

  /** The beginning of the last hard state that was encoded. */
  private encoded:
    { readonly term: Term; readonly vote: NodeId | undefined; readonly bytes: Uint8Array } | undefined;

  constructor(options: CheckedOptions) {
    const { recovered, membership } = options;
    this.options = options;
    this.id = options.id;
    this.electionTimer = new ElectionTimer(options.electionTicks, new SeededRandom(options.seed));
    this.log = EntryLog.recover(recovered);
    if (recovered !== undefined && recovered.loaded.state.length > 0)
      this.decodeHardState(recovered.loaded.state);
    this.effects = new EffectBuffer(this.log, {
      maxApplyingBytes: options.maxApplyingBytes,
      owner: this,
      // A configuration is proposed only once the previous one is applied, so a node that holds it has been told that
      // the previous one is committed. If a restart forgot this, the node could campaign with a configuration from two
      // changes ago, whose majority need not overlap the current one.
      savesCommit: true,
    });
    // After a crash between installing a snapshot and the next write, the stored term may be older than the snapshot.
    // No vote was cast in the newer term.
    if (this.log.lastTerm > this.term) this.enterTerm(this.log.lastTerm);
    const snapshot = recovered?.loaded.snapshot;
    this.configuration = NO_MEMBERS;
    if (snapshot !== undefined) this.configuration = decodeConfiguration(snapshot.membership);
    else if (membership.voters.length > 0) this.configuration = fromMembership(membership);
    this.setConfiguration(this.configuration);
    for (const entry of recovered?.entries ?? []) {
      if (entry.kind !== 'config') continue;
      // Detects a damaged configuration now rather than when it is applied.
      decodeConfiguration(entry.data);
      this.configurationIndex = entry.index;
    }
  }

  /** Whether this node may lead: it votes, and it has a state machine. */
  get isElectable(): boolean {
    return mayLead(this.configuration, this.id);
  }

  setConfiguration(configuration: Configuration): void {
    this.configuration = configuration;
    this.voters = { incoming: configuration.voters, outgoing: configuration.outgoing };
    if (this.role === 'leader') this.trackMembers();
  }

  /** Tracks the progress of members only. */
  trackMembers(): void {
    const present = members(this.configuration);
    for (const id of this.progress.keys()) if (!present.has(id)) this.progress.delete(id);
    const { maxInflightMessages, maxInflightBytes } = this.options;
    for (const id of present) {
      if (this.progress.has(id)) continue;
      const next = this.log.last + 1;
      this.progress.set(id, new Progress(next, this.ticks, maxInflightMessages, maxInflightBytes));
    }
  }

  /** Whether a leader has heard from this member during the last election timeout. */
  hears(id: NodeId): boolean {
    const heardAt = this.progress.get(id)?.heardAt;
    return id === this.id || (heardAt !== undefined && this.ticks - heardAt <= this.options.electionTicks);
  }

  /** Enters a term, in which this node has not voted. */
  enterTerm(term: Term): void {
    if (term === this.term) return;
    this.term = term;
    this.vote = undefined;
    this.effects.saveState();
  }

  /** Appends an entry of the leader's term to its own log; peers get it when the effects are taken. */
  append(kind: EntryKind, data: Uint8Array, id: ProposalId | undefined): void {
    const index = this.log.last + 1;
    const { term } = this;
    this.log.append(id === undefined ? { index, term, kind, data } : { index, term, kind, data, id });
    if (kind === 'config') this.configurationIndex = index;
    this.uncommittedBytes += data.length;
    this.replicationPending = true;
  }

  /** Removes entries that conflict with a leader's. */
  truncate(from: Index): void {
    this.effects.truncate(from);
    if (this.configurationIndex < from) return;
    this.configurationIndex = from - 1;
    while (this.configurationIndex >= this.log.first) {
      if (this.log.entry(this.configurationIndex)?.kind === 'config') return;
      this.configurationIndex--;
    }
    this.configurationIndex = 0;
  }

  /** Tells the caller on this node that its proposal or read did not happen. */
  refuse(id: string, reason: RefusalReason, detail?: string): void {
    this.effects.refuse(id, reason, this.leader === this.id ? undefined : this.leader, detail);
  }

  /**
   * The pending configuration that takes away this leader's full vote and keeps witnesses, if there is one. Until it is
   * applied, the leader appends nothing more, so that another node can catch up with the whole log.
   */
  leavesTo(): Configuration | undefined {
    const { configurationIndex, log } = this;
    if (configurationIndex <= log.applied) return undefined;
    const entry = log.entry(configurationIndex);
    if (entry === undefined) return undefined;
    const next = decodeConfiguration(entry.data);
    return next.witnesses.length === 0 || isVoter(next, this.id) ? undefined : next;
  }

  /** Asks the successor to take over once it has the whole log (dissertation, section 3.10). */
  askToCampaign(to: NodeId): void {
    this.askedToCampaign = true;
    this.effects.send(to, { type: 'timeout-now', term: this.term });
  }

  encodeHardState(): Uint8Array {
    let encoded = this.encoded;
    // Everything but the commit index stays the same while a leader leads.
    if (encoded?.term !== this.term || encoded.vote !== this.vote) {
      const bytes = new ByteWriter(32)
        .u8(STATE_VERSION)
        .varint(this.term)
        .string(this.vote ?? '')
        .finish();
      encoded = this.encoded = { term: this.term, vote: this.vote, bytes };
    }
    return new ByteWriter(encoded.bytes.length + 8).raw(encoded.bytes).varint(this.log.commit).finish();
  }

  private decodeHardState(bytes: Uint8Array): void {
    const reader = new ByteReader(bytes);
    if (reader.u8() !== STATE_VERSION) reader.fail('a hard state of an unknown version', 0);
    this.term = reader.varint();
    const vote = reader.string(255);
    this.vote = vote === '' ? undefined : vote;
    const commit = reader.varint();
    reader.end();
    // The commit index is written along with other state, so it may lag; it never leads.
    if (commit > this.log.last) reader.fail(`a commit index of ${String(commit)} behind the last entry`, 0);
    this.log.commit = Math.max(this.log.commit, commit);
  }
}

/** Whether a node of this configuration may lead: it votes, and it keeps a state machine. */
export function mayLead(configuration: Configuration, id: NodeId): boolean {
  return isVoter(configuration, id) && !configuration.witnesses.includes(id);
}
