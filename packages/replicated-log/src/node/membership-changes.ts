// Follows a change of membership through its configurations (Ongaro's dissertation, 4.2.1 and 4.3):
//
//   new voters join as learners ──▶ joint configuration ──▶ new configuration: the call resolves
import type { Runtime } from '@quorate/runtime';
import type { Membership, ProposalId } from '../contract.js';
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
