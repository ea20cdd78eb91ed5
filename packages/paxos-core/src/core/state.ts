import type { Index } from '@quorate/durable-log';
import type { ProposalId, RefusalReason } from '@quorate/replicated-log';
import {
  type Configuration,
  decodeConfiguration,
  EffectBuffer,
  EntryLog,
  ForwardFilter,
  fromMembership,
  NO_MEMBERS,
  ProposalsInDoubt,
  ReadRounds,
} from '@quorate/replicated-log/core';
import { InvalidOptionError } from '@quorate/runtime';
import { ByteReader, ByteWriter } from '@quorate/runtime/bytes';
import type { NodeId } from '@quorate/transport';
import type { PaxosMessage, Promised } from '../messages.js';
import { type CheckedOptions, type Quorums, quorumsOf } from '../options.js';
import type { Ballot } from './ballot.js';
import type { PaxosProgress } from './progress.js';

/** The current role of a node. A learner is a follower. */
export type Role = 'follower' | 'candidate' | 'leader';

/** Messages that were dropped, by reason. */
export interface Dropped {
  /** Of a ballot that is over. */
  stale: number;
  /** With ballots, indices or entries that no correct node would send. */
  impossible: number;
  /** Commands forwarded twice. */
  duplicate: number;
  /** From a leader or a candidate that was started with other quorums. */
  otherQuorums: number;
}

/** The state of a node that tries to lead. */
export interface Candidacy {
  readonly promises: Map<NodeId, Promised>;
  /** The node with the newest log among them, which this one copies. */
  source: NodeId | undefined;
  /** The last index that was copied. */
  copied: Index;
  /** Whether the next entries are on their way. */
  fetching: boolean;
}

/** The state of a leader. */
export interface Leadership {
  /** The end of the log when this node began to lead. It covers everything that earlier leaders decided. */
  readonly base: Index;
  /** The progress of every member, this node included. */
  readonly progress: Map<NodeId, PaxosProgress>;
  /** Whether this node has durably accepted its own log with this ballot. */
  ownAccepted: boolean;
  heartbeatElapsed: number;
  uncommittedBytes: number;
  /** Whether members may be behind: messages to them are built when the effects are taken, so that they batch. */
  replicationPending: boolean;
  transferee: NodeId | undefined;
  transferElapsed: number;
  /** Whether it has asked a node to take over, so that it no longer has a lease. */
  askedToTakeOver: boolean;
  /** The requested members, while their nodes catch up and the log does not name them yet. */
  change: { readonly next: Configuration; readonly id: ProposalId; elapsed: number } | undefined;
}

/** A change of members that is in the log and not applied yet. */
export interface StopSign {
  readonly index: Index;
  readonly next: Configuration;
}

/** The first two bytes of the hard state: the protocol that wrote it, and the version. */
const PROTOCOL = 0x50;
/** Version 1 does not name the quorums. */
const VERSION = 2;

/** The state of a node. The neighbouring modules are the rules that work on it, each with one subject. */
export class PaxosState {
  readonly id: NodeId;
  readonly log: EntryLog;
  readonly effects: EffectBuffer<PaxosMessage>;
  readonly dropped: Dropped = { stale: 0, impossible: 0, duplicate: 0, otherQuorums: 0 };

  // The acceptor, durable
  /** The node accepts nothing with a lower ballot. */
  promised: Ballot = 0;
  /** The node that the promise was made to; unknown if the ballot was learned from decided entries. */
  promisedTo: NodeId | undefined;
  /** The newest ballot whose leader's log this node holds, at least from the beginning to the leader's `base`. */
  accepted: Ballot = 0;

  /** The members according to the last applied stop-sign. */
  configuration: Configuration;
  /** The newest stop-sign that is not applied. */
  stopSign: StopSign | undefined;

  leader: NodeId | undefined;
  candidacy: Candidacy | undefined;
  leadership: Leadership | undefined;

  ticks = 0;
  /** Ticks since this node last heard from a leader, or made a promise to a candidate. */
  silence: number;
  /** The voters that said in the last poll that they hear no leader. */
  readonly leaderless = new Set<NodeId>();
  /** The highest ballot that any node has mentioned. */
  highest: Ballot = 0;
  /** Set if the disk no longer has entries that this node accepted, up to this index. */
  lostUpTo: Index | undefined;
  /** The last node whose messages were dropped because of its quorums. */
  otherQuorums: NodeId | undefined;
  /** The quorum sizes as the hard state names them; undefined for majorities. */
  readonly quorumName: string | undefined;
  /** The quorum sizes as messages of candidates and leaders carry them. */
  readonly named: { readonly quorums?: string };
  /** When a leader may next hand over to a node with a higher priority, and how long it waits after that. */
  readonly yielding: { atTick: number; waitTicks: number };
  /** The last answer that told the leader how far this log matches. */
  acknowledged: { ballot: Ballot; match: Index } = { ballot: 0, match: 0 };

  readonly reads = new ReadRounds();
  readonly forwarded = new ForwardFilter();
  readonly inDoubt = new ProposalsInDoubt();
  forwards = 0;

  /** The beginning of the last hard state that was written. */
  private encoded: { readonly accepted: Ballot; readonly bytes: Uint8Array } | undefined;

  constructor(readonly options: CheckedOptions) {
    const { recovered, membership, maxApplyingBytes } = options;
    this.id = options.id;
    this.silence = options.electionTicks;
    this.yielding = { atTick: 0, waitTicks: 2 * options.electionTicks };
    const { quorums } = options;
    this.quorumName = quorums && `${String(quorums.prepare)}/${String(quorums.accept)}`;
    this.named = this.quorumName === undefined ? {} : { quorums: this.quorumName };
    this.log = EntryLog.recover(recovered);
    const snapshot = recovered?.loaded.snapshot;
    if (snapshot !== undefined) this.configuration = decodeConfiguration(snapshot.membership);
    else this.configuration = membership.voters.length > 0 ? fromMembership(membership) : NO_MEMBERS;
    if (recovered !== undefined && recovered.loaded.state.length > 0)
      this.decodeHardState(recovered.loaded.state);
    // After a crash between installing a snapshot and the next write, the stored promise may be older than the
    // snapshot.
    if (this.log.lastTerm > this.promised) {
      this.promised = this.log.lastTerm;
      this.promisedTo = undefined;
    }
    this.findStopSign();
    this.effects = new EffectBuffer(this.log, {
      maxApplyingBytes,
      owner: this,
      savesCommit: true,
    });
  }

  get role(): Role {
    if (this.leadership !== undefined) return 'leader';
    return this.candidacy === undefined ? 'follower' : 'candidate';
  }

  get quorums(): Quorums {
    return quorumsOf(this.configuration.voters.length, this.options.quorums);
  }

  isVoter(id: NodeId): boolean {
    return this.configuration.voters.includes(id);
  }

  /** Whether this node heard a leader lately, or may have forgotten a leader that relies on it. */
  get hearsLeader(): boolean {
    return (this.leader !== undefined && this.silence < this.options.electionTicks) || this.keepsLease;
  }

  /**
   * Whether this node started so recently that a leader may still hold a lease based on its answers before the restart.
   */
  get keepsLease(): boolean {
    return this.options.leaseDriftBound !== undefined && this.ticks < this.options.electionTicks;
  }

  /**
   * Promises a node to accept nothing of a lower ballot. Messages that depend on the promise go out once it is durable.
   */
  promise(ballot: Ballot, to: NodeId | undefined): void {
    if (ballot === this.promised && to === this.promisedTo) return;
    this.promised = ballot;
    this.promisedTo = to;
    this.encoded = undefined;
    this.effects.saveState();
  }

  /**
   * Raises the promise to the ballot of entries that came from a neighbour or a snapshot. Otherwise a former leader could
   * continue this log, and take the answers as votes for its own entries in those places.
   */
  promiseLearnedBallot(): void {
    if (this.log.lastTerm <= this.promised) return;
    this.stepDown();
    this.promise(this.log.lastTerm, undefined);
  }

  /**
   * Whether a node that wants to lead has the same quorums. With others it might decide without the nodes that have
   * accepted something else.
   */
  hasSameQuorums(from: NodeId, { quorums }: { readonly quorums?: string }): boolean {
    if (quorums === this.quorumName) return true;
    this.dropped.otherQuorums++;
    this.otherQuorums = from;
    return false;
  }

  /** Whether a node may lead with the promised ballot, rather than another node. */
  isPromisedTo(node: NodeId): boolean {
    return this.promisedTo === undefined || this.promisedTo === node;
  }

  /** Removes entries that conflict with a leader's. */
  truncate(from: Index): void {
    this.effects.truncate(from);
    if (this.stopSign !== undefined && this.stopSign.index >= from) this.findStopSign();
  }

  /** Looks for the newest stop-sign that is not applied. */
  findStopSign(): void {
    this.stopSign = undefined;
    for (let index = this.log.last; index > this.log.applied; index--) {
      const entry = this.log.entry(index);
      if (entry?.kind !== 'config') continue;
      this.stopSign = { index, next: decodeConfiguration(entry.data) };
      return;
    }
  }

  /** Reports where this log stands, in an answer that also repeats the promise. */
  position(): Promised {
    const { promised, accepted, log } = this;
    const { last, lastTerm, commit } = log;
    return { type: 'promised', ballot: promised, accepted, last, lastBallot: lastTerm, commit };
  }

  /** Becomes a follower without a leader, and refuses the requests that only a leader could have answered. */
  stepDown(): void {
    const { leadership, log, promised } = this;
    if (leadership !== undefined) {
      const open: ProposalId[] = [];
      for (let index = log.commit + 1; index <= log.last; index++) {
        const entry = log.entry(index);
        if (entry?.term === promised && entry.id !== undefined) open.push(entry.id);
      }
      this.inDoubt.watch(open, promised);
    }
    this.leadership = undefined;
    this.candidacy = undefined;
    this.leader = undefined;
    if (leadership?.change !== undefined) this.refuse(leadership.change.id, 'not-leader');
    for (const id of this.reads.clear()) this.refuse(id, 'not-leader');
  }

  /** Tells the caller on this node that a proposal or a read did not happen. */
  refuse(id: ProposalId, reason: RefusalReason, detail?: string): void {
    this.effects.refuse(id, reason, this.leader === this.id ? undefined : this.leader, detail);
  }

  encodeHardState(): Uint8Array {
    const { promised, accepted, log } = this;
    // Everything but the commit index stays the same while a leader leads.
    if (this.encoded?.accepted !== accepted) {
      const bytes = new ByteWriter(32)
        .u8(PROTOCOL)
        .u8(VERSION)
        .varint(promised)
        .string(this.promisedTo ?? '')
        .varint(accepted)
        .string(this.quorumName ?? '')
        .finish();
      this.encoded = { accepted, bytes };
    }
    const { bytes } = this.encoded;
    return new ByteWriter(bytes.length + 8).raw(bytes).varint(log.commit).finish();
  }

  private decodeHardState(bytes: Uint8Array): void {
    const reader = new ByteReader(bytes);
    if (reader.u8() !== PROTOCOL) reader.fail('the log of another core than paxos', 0);
    const version = reader.u8();
    if (version === 0 || version > VERSION) reader.fail('a paxos log of an unknown version', 1);
    this.promised = reader.varint();
    const to = reader.string(255);
    this.promisedTo = to === '' ? undefined : to;
    this.accepted = reader.varint();
    const quorums = version === 1 ? (this.quorumName ?? '') : reader.string(255);
    if (quorums !== (this.quorumName ?? '')) {
      const wanted = quorums === '' ? 'absent' : quorums;
      throw new InvalidOptionError('quorums', this.options.quorums, `as when the log began: ${wanted}`);
    }
    const commit = reader.varint();
    reader.end();
    // The commit index is written along with other state, so it may lag; it never leads.
    if (commit > this.log.last) reader.fail(`a commit index of ${String(commit)} behind the last entry`, 0);
    this.log.commit = Math.max(this.log.commit, commit);
  }
}
