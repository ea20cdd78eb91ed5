// Follows a change of membership through its configurations (Ongaro's dissertation, 4.2.1 and 4.3):
//
//   new voters join as learners ──▶ joint configuration ──▶ new configuration ──▶ a majority knows: the call resolves
import { deadline, type Runtime, sleep } from '@quorate/runtime';
import type { NodeId } from '@quorate/transport';
import type { Membership, ProposalId } from '../contract.js';
import { majority } from '../core/quorum.js';
import { ReplicatedLogError } from '../errors.js';
import { PendingCalls } from './pending-calls.js';

/**
 * The membership to pass through on the way to `next`, if any. New voters get the log first: one that cannot vote yet could
 * cost the majority, and without a majority the change cannot be undone.
 */
export function catchUpMembership(current: Membership, next: Membership): Membership | undefined {
  const { voters, outgoing, learners, witnesses = [] } = current;
  const present = [...voters, ...learners];
  const joining = next.voters.filter((id) => !present.includes(id) && next.witnesses?.includes(id) !== true);
  if (outgoing !== undefined || joining.length === 0) return undefined;
  return { voters, learners: [...learners, ...joining], ...(witnesses.length > 0 && { witnesses }) };
}

/** The limits of {@link untilMajorityKnows}. */
export interface Confirmation {
  readonly runtime: Runtime;
  readonly tickMs: number;
  readonly timeoutMs: number;
  readonly signal: AbortSignal | undefined;
  readonly stopped: AbortSignal;
}

/**
 * Waits until a majority of the new voters knows that a change is committed. At first only the leader knows. If it were
 * switched off then, the others would still need a majority of the old voters, which may be switched off too.
 */
export async function untilMajorityKnows(
  { voters }: Membership,
  knows: (voter: NodeId) => boolean,
  { runtime, tickMs, timeoutMs, signal, stopped }: Confirmation,
): Promise<void> {
  using limit = deadline(runtime, timeoutMs, { signal, what: 'the change of membership' });
  try {
    while (voters.filter(knows).length < majority(voters.length)) {
      stopped.throwIfAborted();
      await sleep(runtime, tickMs, { signal: limit.signal });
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
