import { QuorateError } from '@quorate/runtime';
import type { NodeId } from '@quorate/transport';
import type { RefusalReason } from './contract.js';

/** Codes of {@link ReplicatedLogError}: the refusal reasons of a core, and those of the node around it. */
export type ReplicatedLogErrorCode =
  | 'NOT_LEADER'
  | 'QUEUE_FULL'
  | 'TOO_LARGE'
  | 'TRANSFERRING'
  | 'CONFIG_PENDING'
  | 'CONFIG_INVALID'
  | 'UNREACHABLE'
  | 'SUPERSEDED'
  | 'UNKNOWN_OUTCOME'
  | 'CLOSED'
  | 'TIMEOUT'
  | 'ABORTED'
  | 'STORAGE_FAILED'
  | 'STATE_MACHINE_FAILED'
  | 'MESSAGE_TOO_LARGE'
  | 'INVALID_SNAPSHOT'
  | 'NO_STATE'
  /** The storage was emptied or set back, or was to found a cluster that exists. Wait until a leader has refilled it, or replace the node. */
  | 'LOST_LOG'
  /** Another member has lost its log. This node, the leader, is intact. Replace no further disk until that member is refilled. */
  | 'LOST_PEER'
  /** The storage belongs to another cluster than those of its peers. Compare all logs before you empty one. */
  | 'FOREIGN_LOG'
  | 'SESSION_EXPIRED';

/** The members of a {@link ReplicatedLogError} besides its code and message. */
export interface ReplicatedLogErrorDetails {
  readonly definite: boolean;
  readonly leader?: NodeId | undefined;
  readonly cause?: unknown;
}

/** A proposal, a read or a change of membership that did not succeed, or a node that stopped. */
export class ReplicatedLogError extends QuorateError {
  static override readonly brand: string = '@quorate/replicated-log#ReplicatedLogError';

  declare readonly code: ReplicatedLogErrorCode;
  /** True: it did not happen and never will. False: it may have happened, or still may. */
  readonly definite: boolean;
  /** The leader, if known. */
  readonly leader: NodeId | undefined;

  constructor(code: ReplicatedLogErrorCode, message: string, details: ReplicatedLogErrorDetails) {
    super(code, message, 'cause' in details ? { cause: details.cause } : {});
    this.definite = details.definite;
    this.leader = details.leader;
  }
}

const MESSAGES: Readonly<Record<RefusalReason, string>> = {
  'not-leader': 'no leader is known',
  'queue-full': 'too much waits to be committed; try again later',
  'too-large': 'the command is above the limit of the core',
  transferring: 'leadership is being handed over; try again',
  'config-pending': 'a change of membership is in progress',
  'config-invalid': 'the membership is not possible',
  unreachable: 'nodes that it takes do not answer',
  superseded: 'the leader changed before it was committed',
  'unknown-outcome': 'whether it was committed is not known',
  closed: 'the node is stopped',
};

/** The error of a node that has lost votes or entries that it had acknowledged. */
export function lostLog(id: NodeId): ReplicatedLogError {
  const message =
    `${JSON.stringify(id)} has less than it had acknowledged: its storage is new, or an old copy. It does not vote until a ` +
    'leader has refilled it. If this lasts, look at the health of the leader, call transferLeadership() there, or replace the node by one with a ' +
    'new id. If most members say this, see recoverLog()';
  return new ReplicatedLogError('LOST_LOG', message, { definite: true });
}

/** The trouble of a leader with a member that has lost its log. */
export function lostPeer(peer: NodeId): ReplicatedLogError {
  const message =
    `${JSON.stringify(peer)} has lost its log, and does not vote until it has copied it again. Replace no other disk ` +
    'meanwhile. If this lasts, check that it reaches all voters';
  return new ReplicatedLogError('LOST_PEER', message, { definite: true });
}

/** The same trouble, once the leader has found nobody to hand over to. */
export function lostPeerWithoutSuccessor(peer: NodeId): ReplicatedLogError {
  const message =
    `${JSON.stringify(peer)} has lost its log, and only a new leader can refill it, but no voter that has caught up can ` +
    'be elected. Bring the other voters back, or replace the node by one with a new id';
  return new ReplicatedLogError('LOST_PEER', message, { definite: true });
}

/** The trouble of an empty node that was started as a founder, and has met a cluster that exists. */
export function lateFounder(id: NodeId): ReplicatedLogError {
  const message =
    `${JSON.stringify(id)} was started on an empty storage with a list of voters, but its peers have a cluster already, which ` +
    'it may only join. Start it with joining(), and add it with changeMembership() at the leader. If that cluster has lost ' +
    'its majority, see recoverLog()';
  return new ReplicatedLogError('LOST_LOG', message, { definite: true });
}

/** The error of calls to a node that would decide alone, although its peers have a log that it lacks. */
export function lostSoleVoter(id: NodeId): ReplicatedLogError {
  const message =
    `${JSON.stringify(id)} is the only voter of its log, but its peers have a history that this log lacks: it was started on ` +
    'an empty storage, or on an old copy. Nothing was erased. If this lasts, start it with joining() on an empty storage. If this log is ' +
    'the one to keep, see recoverLog()';
  return new ReplicatedLogError('FOREIGN_LOG', message, { definite: true });
}

/** The trouble of a node that has met a member of another cluster. */
export function foreignPeer(id: NodeId, peer: NodeId): ReplicatedLogError {
  const message =
    `${JSON.stringify(id)} and ${JSON.stringify(peer)} have the logs of different clusters, and ignore each other. ` +
    'Check their storages and addresses; the one that refuses calls is in the minority';
  return new ReplicatedLogError('FOREIGN_LOG', message, { definite: true });
}

/** The error of calls to a node whose log may be another cluster's. */
export function foreignLog(id: NodeId, peers: readonly NodeId[]): ReplicatedLogError {
  const message =
    `the log of ${JSON.stringify(id)} is of another cluster than that of ${peers.map((peer) => JSON.stringify(peer)).join(', ')}, ` +
    'and no majority is known to share it. Nothing was erased. This node may have the only good log, so compare all with ' +
    'quorate log inspect. Then start the wrong nodes on their own storages, or on empty ones';
  return new ReplicatedLogError('FOREIGN_LOG', message, { definite: true });
}

/** The error of two nodes that were started with different quorums. */
export function otherQuorumsThan(id: NodeId, peer: NodeId): ReplicatedLogError {
  const message =
    `${JSON.stringify(id)} and ${JSON.stringify(peer)} were started with different quorum sizes or weights, and do not ` +
    'follow each other. Restart the wrong one with the options of the others';
  return new ReplicatedLogError('CONFIG_INVALID', message, { definite: true });
}

/** The error for a core's refusal. */
export function refusal(reason: RefusalReason, leader?: NodeId, detail?: string): ReplicatedLogError {
  const code = reason.replaceAll('-', '_').toUpperCase() as ReplicatedLogErrorCode;
  const isElsewhere = reason === 'not-leader' && leader !== undefined;
  const what = isElsewhere
    ? `this node does not lead; call the leader, ${JSON.stringify(leader)}`
    : MESSAGES[reason];
  const message = detail === undefined ? what : `${what}: ${detail}`;
  return new ReplicatedLogError(code, message, { definite: reason !== 'unknown-outcome', leader });
}
