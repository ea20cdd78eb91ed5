// Follows a change of membership through its configurations (Ongaro's dissertation, 4.2.1 and 4.3):
//
//   new voters join as learners ──▶ they catch up ──▶ joint configuration ──▶ new configuration ──▶ a majority knows
import { deadline, type Runtime, sleep } from '@quorate/runtime';
import type { NodeId } from '@quorate/transport';
import type { CoreStatus, Membership, ProposalId } from '../contract.js';
import { membershipFault } from '../core/membership.js';
import { majority } from '../core/quorum.js';
import { refusal, ReplicatedLogError } from '../errors.js';
import type { CallOptions } from '../replicated-log.js';
import type { ClusterGuard } from './cluster-guard.js';
import type { Messenger } from './messenger.js';
import { PendingCalls } from './pending-calls.js';

/** The node as a change of membership sees it. */
export interface ChangeHost {
  readonly runtime: Runtime;
  readonly tickMs: number;
  readonly timeoutMs: number;
  readonly guard: ClusterGuard;
  readonly messenger: Pick<Messenger<unknown>, 'needsIntroduction' | 'introduce'>;
  readonly stopped: AbortSignal;
  status(): CoreStatus;
  /** Asks the core for a membership, and resolves once this node has applied it. */
  commit(membership: Membership, timeoutMs?: number): Promise<Membership>;
  /** Resolves when this node's writes so far are durable. */
  written(): Promise<void>;
  /** Whether a snapshot is on its way to the peer. */
  isCopying(peer: NodeId): boolean;
}

/** A round in which a node copies the log is the last if it takes no more ticks, or leaves no more entries, than these. */
const LAST_ROUND_TICKS = 10;
const LAST_ROUND_ENTRIES = 100;
const MAX_ROUNDS = 10;
/** The time that a new voter has to connect before it counts as one that does not run. */
const CONNECT_TICKS = 40;

/** See `ReplicatedLog.changeMembership`. */
export async function changeMembership(
  host: ChangeHost,
  next: Membership,
  options: CallOptions,
): Promise<Membership> {
  const { id } = host.status();
  if (host.status().leader === id && host.messenger.needsIntroduction(next))
    await host.messenger.introduce(next, options);
  const { leader, membership: before } = host.status();
  const staged = leader === id ? catchUpMembership(before, next) : undefined;
  if (staged !== undefined) await host.commit(staged);
  let result: Membership;
  try {
    const waitedMs = staged === undefined ? 0 : await untilConnected(host, newVoters(before, next), options);
    // A node that does not run may still be added first and started later, if the core finds a majority without it.
    const running = newVoters(before, next).filter((voter) => host.guard.isConnected(voter));
    if (leader === id && running.length > 0) await untilCaughtUp(host, running, options);
    result = await host.commit(next, (options.timeoutMs ?? host.timeoutMs) - waitedMs);
  } catch (error) {
    if (staged === undefined || !(error instanceof ReplicatedLogError)) throw error;
    // After a timeout the learners go on copying, so that the next call does not begin again.
    if (error.definite && error.code !== 'TIMEOUT' && (await takeBack(host, staged, before))) throw error;
    throw withLearners(
      error,
      staged.learners.filter((learner) => !before.learners.includes(learner)),
    );
  }
  await untilMajorityKnows(host, result, options);
  return result;
}

/**
 * The membership to pass through on the way to `next`, if any. New voters get the log first: one that cannot vote yet could
 * cost the majority, and without a majority the change cannot be undone.
 */
function catchUpMembership(current: Membership, next: Membership): Membership | undefined {
  const { voters, outgoing, learners, witnesses = [] } = current;
  const joining = newVoters(current, next).filter((id) => !learners.includes(id));
  if (outgoing !== undefined || joining.length === 0 || membershipFault(next) !== undefined) return undefined;
  return { voters, learners: [...learners, ...joining], ...(witnesses.length > 0 && { witnesses }) };
}

/** Witnesses are left out: they need no commands, and cannot be learners. */
function newVoters({ voters, outgoing = [] }: Membership, next: Membership): NodeId[] {
  const exempt = [...voters, ...outgoing, ...(next.witnesses ?? [])];
  return next.voters.filter((id) => !exempt.includes(id));
}

/** Waits for nodes that were started just now, for at most a quarter of the call's time. Returns the time that it took. */
async function untilConnected(
  { runtime, tickMs, guard, stopped, timeoutMs }: ChangeHost,
  nodes: readonly NodeId[],
  options: CallOptions,
): Promise<number> {
  const most = Math.min(CONNECT_TICKS, Math.floor((options.timeoutMs ?? timeoutMs) / 4 / tickMs));
  let ticks = 0;
  for (; ticks < most && !nodes.every((node) => guard.isConnected(node)); ticks++) {
    if (stopped.aborted || options.signal?.aborted === true) break;
    await sleep(runtime, tickMs);
  }
  return ticks * tickMs;
}

/**
 * Waits in rounds, each until the nodes have what was committed when it began. The caller's `timeoutMs` limits the whole
 * wait. The node's own only limits the time without progress, because a large state takes as long as it takes.
 */
async function untilCaughtUp(
  host: ChangeHost,
  nodes: readonly NodeId[],
  options: CallOptions,
): Promise<void> {
  const { runtime, tickMs, guard } = host;
  let endsAt = runtime.monotonic() + (options.timeoutMs ?? host.timeoutMs);
  let copied = 0;
  for (let round = 0; round < MAX_ROUNDS; round++) {
    const { commit } = host.status();
    const isBehind = (node: NodeId): boolean => !guard.checkCommit(node, commit) || guard.isLost(node);
    let ticks = 0;
    for (; nodes.filter(isBehind).length > 0; ticks++) {
      const sum = nodes.reduce((total, node) => total + Math.min(commit, guard.commitOf(node)), 0);
      const moves = sum > copied || nodes.some((node) => host.isCopying(node));
      copied = Math.max(copied, sum);
      if (moves && options.timeoutMs === undefined) endsAt = runtime.monotonic() + host.timeoutMs;
      if (runtime.monotonic() >= endsAt) throw notCaughtUp(nodes.filter(isBehind));
      await sleep(runtime, tickMs, { signal: options.signal }).catch((cause: unknown) => {
        throw new ReplicatedLogError('ABORTED', 'the change of membership was aborted', {
          definite: true,
          cause,
        });
      });
      if (host.stopped.aborted) throw refusal('closed');
      const { id, leader = id } = host.status();
      if (leader !== id) throw refusal('not-leader', leader);
    }
    if (ticks <= LAST_ROUND_TICKS || host.status().commit - commit <= LAST_ROUND_ENTRIES) return;
  }
  throw notCaughtUp(nodes);
}

function notCaughtUp(nodes: readonly NodeId[]): ReplicatedLogError {
  const message = `${nodes.join(', ')} did not catch up with the log in time, so the voters are unchanged; look at their health, and call again`;
  return new ReplicatedLogError('TIMEOUT', message, { definite: true });
}

/** Removes the learners of a refused change, unless the members have changed meanwhile. Resolves with whether it did. */
async function takeBack(host: ChangeHost, staged: Membership, before: Membership): Promise<boolean> {
  const { id, leader, membership } = host.status();
  const listed = ({ voters, learners, outgoing = [] }: Membership): string =>
    JSON.stringify([voters, learners, outgoing].map((list) => [...list].sort()));
  if (leader !== id || listed(membership) !== listed(staged)) return false;
  return host.commit(before).then(
    () => true,
    () => false,
  );
}

function withLearners(cause: ReplicatedLogError, learners: readonly NodeId[]): ReplicatedLogError {
  const { code, message, leader } = cause;
  const left = `${learners.join(', ')} may still be among the learners: repeat the change, or remove them`;
  return new ReplicatedLogError(code, `${message.replace(`${code}: `, '')}. ${left}`, {
    definite: false,
    leader,
    cause,
  });
}

/**
 * Waits until a majority of the new voters has stored that a change is committed. At first only the leader knows. If it were
 * switched off then, the others would still need a majority of the old voters, which may be switched off too.
 */
async function untilMajorityKnows(
  host: ChangeHost,
  { voters }: Membership,
  options: CallOptions,
): Promise<void> {
  const { runtime, tickMs, guard, stopped } = host;
  const { timeoutMs = host.timeoutMs, signal } = options;
  const { id, applied } = host.status();
  let isWritten = false;
  const writing = host.written().then(() => (isWritten = true));
  const knows = (voter: NodeId): boolean => (voter === id ? isWritten : guard.checkCommit(voter, applied));
  using limit = deadline(runtime, timeoutMs, { signal, what: 'the change of membership' });
  try {
    while (voters.filter(knows).length < majority(voters.length)) {
      stopped.throwIfAborted();
      const tick = sleep(runtime, tickMs, { signal: limit.signal });
      await Promise.race(knows(id) ? [tick] : [tick, writing]);
    }
  } catch (cause) {
    const message =
      'the change of membership is committed, but no majority of the new voters has confirmed it; keep the old members running';
    const code = signal?.aborted === true ? 'ABORTED' : 'UNKNOWN_OUTCOME';
    throw new ReplicatedLogError(code, message, { definite: false, cause });
  }
}

/** The calls of `changeMembership` that wait for their last configuration. */
export class PendingChanges extends PendingCalls<Membership> {
  /** The change whose joint configuration is being left. */
  #leaving: ProposalId | undefined;
  /** The change that asked for a joint configuration itself, and ends with it. */
  staysJoint: ProposalId | undefined;

  constructor(runtime: Runtime) {
    super(runtime, 'the change of membership', true);
  }

  /** Resolves the change that an applied configuration completes. */
  applied(id: ProposalId | undefined, membership: Membership): void {
    const change = id !== undefined && this.has(id) ? id : this.#leaving;
    if (change === undefined) return;
    const isComplete = membership.outgoing === undefined || change === this.staysJoint;
    this.#leaving = isComplete ? undefined : change;
    if (isComplete) this.resolve(change, membership);
  }
}
