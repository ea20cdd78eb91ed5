import {
  booleanOption,
  identifierOption,
  integerOption,
  InvalidOptionError,
  numberOption,
} from '@quorate/runtime';
import type { NodeId } from '@quorate/transport';
import type { Membership, Recovered } from '../contract.js';
import { checkLimits, type CoreLimits } from './limits.js';
import { decodeConfiguration, members, toMembership } from './membership.js';

/** The options that all cores share. */
export interface CoreOptions extends CoreLimits {
  /** This node. */
  readonly id: NodeId;
  /**
   * The first membership: `founding(voters)`, the same on every node that starts with the cluster, or `joining()` on a node
   * that comes later and learns the membership from the leader. Ignored if `recovered` holds one.
   * Danger: a node that is started alone begins a log of its own. Add others to it with `changeMembership`; do not
   * start them with a list that names it.
   */
  readonly membership: Membership;
  /** The log of the storage, as `load` and `read` gave it. Absent on a node that starts for the first time. */
  readonly recovered?: Recovered;
  /** Identifies this run of the node: an integer of at least 0 that differs from one start to the next. */
  readonly seed: number;
  /**
   * After this many ticks without a leader, a node looks for another one. Danger: below about five heartbeats,
   * elections start for a single delay.
   * @defaultValue 10
   */
  readonly electionTicks?: number;
  /**
   * A leader sends heartbeats every this many ticks. Danger: close to `electionTicks`, one lost heartbeat starts an
   * election.
   * @defaultValue 1
   */
  readonly heartbeatTicks?: number;
  /**
   * Allows read barriers of the kind `lease`. The number is the stated bound of clock drift: the largest ratio by which
   * one node's ticks may be faster than another's, such as 1.1 for a tenth. A lease lasts while
   * `(ticks since the round of heartbeats + 1) * leaseDriftBound < electionTicks - 2`. Danger: with a larger drift such
   * reads may be stale; the same holds on a machine that was suspended while its monotonic clock stood still. After a
   * start, a node helps nobody to become the leader for `electionTicks`.
   * @defaultValue off
   */
  readonly leaseDriftBound?: number;
  /**
   * A follower hands proposals to the leader instead of refusing them. Danger: if the message is lost, the outcome of
   * its proposals is unknown until the leader changes.
   * @defaultValue true
   */
  readonly forwardProposals?: boolean;
}

/** The names of the options that all cores share. A core adds its own, and passes them to `optionNames`. */
export const coreOptionNames: { readonly [Name in keyof Required<CoreOptions>]: true } = {
  id: true,
  membership: true,
  recovered: true,
  seed: true,
  electionTicks: true,
  heartbeatTicks: true,
  leaseDriftBound: true,
  forwardProposals: true,
  maxBytesPerMessage: true,
  maxInflightMessages: true,
  maxInflightBytes: true,
  maxUncommittedBytes: true,
  maxCommandBytes: true,
  maxApplyingBytes: true,
  maxPendingReads: true,
};

/** Core options with their defaults, checked. */
export type CheckedCoreOptions = Required<Omit<CoreOptions, 'recovered' | 'leaseDriftBound'>> &
  Pick<CoreOptions, 'recovered' | 'leaseDriftBound'>;

/**
 * Checks the options that all cores share. `faultOf` describes why a protocol cannot have a membership. Throws
 * `InvalidOptionError` for invalid options.
 */
export function checkCoreOptions(
  options: CoreOptions,
  faultOf: (membership: Membership) => string | undefined,
): CheckedCoreOptions {
  const { membership, recovered, leaseDriftBound } = options;
  const electionTicks = integerOption('electionTicks', options.electionTicks ?? 10, { min: 2, max: 100_000 });
  const heartbeatTicks = integerOption('heartbeatTicks', options.heartbeatTicks ?? 1, {
    min: 1,
    max: electionTicks - 1,
  });
  const fault = membership.voters.length === 0 ? undefined : faultOf(membership);
  if (fault !== undefined) throw new InvalidOptionError('membership', membership, `valid; ${fault}`);
  if (leaseDriftBound !== undefined)
    numberOption('leaseDriftBound', leaseDriftBound, { min: 1, max: electionTicks - 1 });
  const limits = checkLimits(options);
  return {
    ...limits,
    maxBytesPerMessage: Math.min(limits.maxBytesPerMessage, recovered?.maxBytesPerMessage ?? Infinity),
    id: identifierOption('id', options.id),
    membership: firstMembership(options),
    seed: integerOption('seed', options.seed),
    electionTicks,
    heartbeatTicks,
    forwardProposals: booleanOption('forwardProposals', options.forwardProposals ?? true),
    ...(recovered !== undefined && { recovered }),
    ...(leaseDriftBound !== undefined && { leaseDriftBound }),
  };
}

/**
 * A node that is started with `joining()` takes its members from a log whose members never changed, although it may not have
 * stored that those entries are committed. Otherwise all nodes would wait for a leader. Such a log has only the founders'
 * entry, which says what `founding()` said, or never had another member, as after `recoverLog`.
 */
function firstMembership({ id, membership, recovered }: CoreOptions): Membership {
  if (membership.voters.length > 0 || recovered?.entries[0]?.kind !== 'config') return membership;
  const [first] = recovered.entries;
  const configs = recovered.entries.filter(({ kind }) => kind === 'config');
  if (first.index === 1 && configs.length === 1) return toMembership(decodeConfiguration(first.data));
  const isAlone = configs.every(({ data }) =>
    [...members(decodeConfiguration(data))].every((one) => one === id),
  );
  return isAlone ? { voters: [id], learners: [] } : membership;
}
