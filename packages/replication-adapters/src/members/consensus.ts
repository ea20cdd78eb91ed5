/** The members of the mode consensus, which are those of its log. */
import { ReplicatedLogError } from '@quorate/replicated-log';
import { deadline, DeadlineError, InvalidOptionError, type Runtime, sleep } from '@quorate/runtime';
import type { ConsensusOptions } from '../contract.js';
import { isSameSet } from '../core/roster.js';
import { ReplicationError } from '../errors.js';
import type { ChangeMembersOptions, MemberChange, MemberStatus } from './contract.js';
import { membersAfter, readRequest, refused, unfinished } from './request.js';

type Log = ConsensusOptions<unknown>['log'];
type LogMembers = Parameters<Log['changeMembership']>[0];

const POLL_MS = 50;
/** The log goes on trying a change whose voters do not answer. After this many milliseconds it is refused. */
const STEP_MS = 10_000;

/** The status of a node of a log. It is complete once it is a member, and has applied what it knew to be committed. */
export class LogMember {
  #isFilled = false;
  /** The nodes that the last change on this node removed. */
  #left: readonly string[] = [];
  #pending: { readonly to: readonly string[]; waitingFor: readonly string[] } | undefined;

  constructor(
    private readonly log: Log,
    private readonly runtime: Runtime,
  ) {}

  status(): MemberStatus {
    const { id, membership, applied, commit, last, leader, lostUpTo, troubles } = this.log.status();
    const { voters, learners, outgoing } = membership;
    const isMember =
      [...voters, ...learners].includes(id) &&
      lostUpTo === undefined &&
      !troubles.some(({ kind }) => kind === 'foreign-log');
    // Under load a node is always a little behind.
    this.#isFilled ||=
      isMember && leader !== undefined && applied > 0 && (voters.includes(id) || applied >= commit);
    const complete = isMember && this.#isFilled && !this.log.stopped.aborted;
    const change = this.#pending ?? (outgoing?.length ? { to: voters, waitingFor: [] } : undefined);
    return {
      complete,
      progress: complete ? 1 : Math.min(isMember ? applied / Math.max(1, last) : 0, 0.99),
      members: [...(outgoing?.length ? outgoing : voters)],
      ...(change !== undefined && { change: { ...change } }),
    };
  }

  /** New nodes first copy the log as learners, so that no majority has to wait for them. */
  async change(change: MemberChange, options: ChangeMembersOptions = {}): Promise<readonly string[]> {
    const request = readRequest(change, options);
    const { add, remove } = request;
    const { voters, learners, witnesses = [] } = this.#leaderStatus().membership;
    const stranger = remove.find((id) => ![...voters, ...learners, ...this.#left].includes(id));
    if (stranger !== undefined)
      throw new InvalidOptionError('remove', stranger, `one of the members: ${voters.join(', ')}`);
    const to = membersAfter(voters, request);
    if (this.#pending !== undefined) throw refused('another change is in progress; wait for it');
    using limit = deadline(this.runtime, request.timeoutMs, options);
    const joining: readonly string[] = add.filter((id) => !voters.includes(id));
    const pending = (this.#pending = { to, waitingFor: joining });
    const apply = async (next: LogMembers): Promise<void> => {
      const timeoutMs = Math.min(STEP_MS, limit.remainingMs());
      await this.log.changeMembership(next, { timeoutMs, signal: limit.signal });
    };
    try {
      if (joining.some((id) => !learners.includes(id)))
        await apply({ voters, learners: [...new Set([...learners, ...joining])], witnesses });
      const { commit } = this.log.status();
      while ((pending.waitingFor = joining.filter((id) => this.#copiedBy(id) < commit)).length > 0)
        await sleep(this.runtime, POLL_MS, { signal: limit.signal });
      if (!isSameSet(to, voters) || remove.some((id) => learners.includes(id))) {
        await apply({
          voters: to,
          learners: learners.filter((id) => !to.includes(id) && !remove.includes(id)),
          witnesses: witnesses.filter((id) => to.includes(id)),
        });
      }
      this.#left = remove;
      return to;
    } catch (error) {
      if (limit.signal.reason instanceof DeadlineError) throw unfinished(pending.waitingFor, error);
      options.signal?.throwIfAborted();
      if (!(error instanceof ReplicatedLogError)) throw error;
      throw error.definite ? refused(error.message, error) : unfinished([], error);
    } finally {
      this.#pending = undefined;
    }
  }

  #leaderStatus(): ReturnType<Log['status']> {
    const status = this.log.status();
    const { id, leader } = status;
    if (leader === id) return status;
    const advice = leader === undefined ? `${id} knows none` : `that is ${leader}`;
    throw new ReplicationError('NO_PRIMARY', `only the leader changes the members of a log, and ${advice}`);
  }

  /** The last index that a node has. A core that does not tell leaves it to the log to refuse a change that is too early. */
  #copiedBy(id: string): number {
    const { progress } = this.#leaderStatus() as { readonly progress?: unknown };
    if (!(progress instanceof Map)) return Infinity;
    return (progress as ReadonlyMap<string, { readonly match?: number }>).get(id)?.match ?? 0;
  }
}
