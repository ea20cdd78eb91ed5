import type { Index, Term } from '@quorate/durable-log';
import type { ProposalId, RefusalReason } from '@quorate/replicated-log';
import {
  decodeConfiguration,
  EffectBuffer,
  EntryLog,
  ForwardFilter,
  fromMembership,
  isVoter,
  members,
  NO_MEMBERS,
  ProposalsInDoubt,
  ReadRounds,
} from '@quorate/replicated-log/core';
import { InvalidOptionError } from '@quorate/runtime';
import { ByteReader, ByteWriter } from '@quorate/runtime/bytes';
import type { NodeId } from '@quorate/transport';
import type { Ballot, ZabMessage } from '../messages.js';
import type { CheckedOptions } from '../options.js';
import { type Leadership, Peer } from './leadership.js';
import { MemberHistory } from './member-history.js';
import { Quorums } from './quorums.js';

/** The current role of a node. An observer follows but does not vote. */
export type Role = 'looking' | 'following' | 'leading';

/** The protocol phase that a node is in. */
export type Phase = 'election' | 'discovery' | 'synchronization' | 'broadcast';

/** Messages that were not acted on, by reason. */
export interface Dropped {
  /** From a node that is not a member. */
  unknownNode: number;
  /** Of an epoch that is over, or from a node that does not lead this one. */
  stale: number;
  /** With indices, epochs or memberships that no correct node would send. */
  impossible: number;
  /** Transactions and commands that this node already had. */
  duplicate: number;
  /** From a node that was started with other weights or groups. */
  otherQuorums: number;
}

/** The first byte of a hard state: the core that wrote it. */
const STATE_OF_ZAB = 0x5a;
/** Version 1 does not name the quorums. */
const STATE_VERSION = 2;

/**
 * The state of a zab node. The neighbouring modules are the phases of the protocol, which work on it.
 *
 * The log and the promise are durable. The current epoch (f.a in the paper) is the epoch of the log's last transaction,
 * because every leader begins with a transaction of its own. So a node can never have one without the other.
 */
export class ZabState {
  readonly id: NodeId;
  readonly log: EntryLog;
  readonly effects: EffectBuffer<ZabMessage>;
  readonly members: MemberHistory;
  readonly quorums: Quorums;
  readonly dropped: Dropped = { unknownNode: 0, stale: 0, impossible: 0, duplicate: 0, otherQuorums: 0 };
  readonly reads = new ReadRounds();
  readonly proposals = new ProposalsInDoubt();
  readonly forwards = new ForwardFilter();

  /**
   * The newest epoch that this node accepted (f.p in the paper), and its leader: no other node gets a promise of the
   * same epoch.
   */
  promise: { readonly epoch: Term; readonly leader: NodeId | undefined } = { epoch: 0, leader: undefined };

  role: Role = 'looking';
  phase: Phase = 'election';
  /** The node that this one follows, or itself; set even before that node has an epoch. */
  leader: NodeId | undefined;
  ticks = 0;

  /** The votes of the current election. */
  readonly election = {
    round: 0,
    ballot: undefined as Ballot | undefined,
    votes: new Map<NodeId, Ballot>(),
    /** The tick at which a quorum first agreed. */
    agreedAt: undefined as number | undefined,
  };

  // A follower's
  /** The tick at which the leader was last heard from. */
  heardAt = 0;
  /** Whether the log is known to be a prefix of the leader's. */
  synchronized = false;
  /** The end of the log when the leader was last asked for missing entries. */
  askedAt: Index | undefined;
  forwarded = 0;
  /** Set if the disk no longer has entries that this node acknowledged, up to this index. */
  lostUpTo: Index | undefined;

  /** The last node whose messages were dropped because of its quorums. */
  otherQuorums: NodeId | undefined;
  /** The name of the quorums, as messages carry it. */
  readonly named: { readonly quorums?: string };

  /** Of a leader. */
  led: Leadership | undefined;

  constructor(readonly options: CheckedOptions) {
    const { recovered, membership } = options;
    this.id = options.id;
    this.quorums = new Quorums(options);
    this.named = this.quorums.name === undefined ? {} : { quorums: this.quorums.name };
    this.log = EntryLog.recover(recovered);
    const snapshot = recovered?.loaded.snapshot;
    const first = membership.voters.length > 0 ? fromMembership(membership) : NO_MEMBERS;
    this.members = new MemberHistory(
      snapshot?.index ?? 0,
      snapshot === undefined ? first : decodeConfiguration(snapshot.membership),
      recovered?.entries ?? [],
    );
    if (recovered !== undefined && recovered.loaded.state.length > 0)
      this.decodeHardState(recovered.loaded.state);
    if (this.log.lastTerm > this.promise.epoch)
      this.promise = { epoch: this.log.lastTerm, leader: undefined };
    this.effects = new EffectBuffer(this.log, {
      maxApplyingBytes: options.maxApplyingBytes,
      owner: this,
    });
  }

  /**
   * Whether this node may lead. A node that is being removed still may until the change is known to be committed,
   * because it can be the only one that has the change.
   */
  get mayLead(): boolean {
    return this.members.since(this.log.commit).some((configuration) => isVoter(configuration, this.id));
  }

  /** Whether nothing is known of an earlier leader: the first transaction will name the founding members. */
  get beginsLog(): boolean {
    return this.members.newestIndex === 0 && this.log.snapshot === undefined;
  }

  /**
   * The leader, once this node knows that its history is committed. Before that, the leader takes no proposals: it must
   * deliver everything of earlier epochs before it broadcasts (primary integrity).
   */
  get primary(): NodeId | undefined {
    return this.phase === 'broadcast' ? this.leader : undefined;
  }

  /** Whether a node counts quorums as this one does. If not, neither may follow the other. */
  hasSameQuorums(from: NodeId, { quorums }: { readonly quorums?: string }): boolean {
    if (quorums === this.quorums.name) return true;
    this.dropped.otherQuorums++;
    this.otherQuorums = from;
    return false;
  }

  /** Promises an epoch to its leader; the promise counts once it is durable. */
  accept(epoch: Term, leader: NodeId): void {
    if (this.promise.epoch === epoch) return;
    this.promise = { epoch, leader };
    this.effects.saveState();
  }

  /** Learns that the log is committed up to `index`. */
  commitTo(index: Index): void {
    const { log, led } = this;
    if (led !== undefined) {
      for (let at = log.commit + 1; at <= index; at++)
        led.uncommittedBytes -= log.entry(at)?.data.length ?? 0;
    }
    log.commit = Math.max(log.commit, index);
    if (log.term(log.commit) === this.promise.epoch) this.phase = 'broadcast';
  }

  /** Tracks exactly the members. Those that a pending configuration removes still count until it is committed. */
  trackMembers(led: Leadership): void {
    const { maxInflightMessages, maxInflightBytes } = this.options;
    const present = new Set([...members(this.members.newest), ...members(this.members.at(this.log.commit))]);
    for (const id of led.peers.keys()) if (!present.has(id)) led.peers.delete(id);
    for (const id of present) {
      if (id !== this.id && !led.peers.has(id))
        led.peers.set(id, new Peer(maxInflightMessages, maxInflightBytes));
    }
  }

  /** Tells a caller on this node that its proposal or read did not happen. */
  refuse(id: ProposalId, reason: RefusalReason, detail?: string): void {
    this.effects.refuse(id, reason, this.primary === this.id ? undefined : this.primary, detail);
  }

  encodeHardState(): Uint8Array {
    const { epoch, leader = '' } = this.promise;
    return new ByteWriter(32)
      .u8(STATE_OF_ZAB)
      .u8(STATE_VERSION)
      .varint(epoch)
      .string(leader)
      .string(this.quorums.name ?? '')
      .finish();
  }

  private decodeHardState(bytes: Uint8Array): void {
    const reader = new ByteReader(bytes);
    if (reader.u8() !== STATE_OF_ZAB) reader.fail('a hard state of another core than zab', 0);
    const version = reader.u8();
    if (version === 0 || version > STATE_VERSION) reader.fail('a hard state of an unknown version', 1);
    const epoch = reader.varint();
    const leader = reader.string(255);
    const own = this.quorums.name ?? '';
    if (version > 1 && reader.string(255) !== own) {
      const { weights, groups } = this.options;
      throw new InvalidOptionError('weights and groups', { weights, groups }, 'as when the log began');
    }
    reader.end();
    this.promise = { epoch, leader: leader === '' ? undefined : leader };
  }
}
