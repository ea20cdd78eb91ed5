import { integerOption, type Runtime } from '@quorate/runtime';
import type { FailureReporter } from '../support/failures.js';
import type { PeerTrust } from '../history/peer-trust.js';
import type { Peers } from '../history/peers.js';
import { changeQuorum, type VotingSet } from '../core/election.js';
import type { MemberRules } from '../members/proposal.js';

/** The settings and resources that all parts of a node share. */
export interface Group {
  readonly name: string;
  readonly self: string;
  /** The nodes that exchange data. Like `others` and `sets`, it changes with the members: do not keep it. */
  readonly members: readonly string[];
  readonly others: readonly string[];
  readonly sets: readonly VotingSet[];
  readonly transport: Peers;
  readonly membership: PeerTrust;
  readonly runtime: Runtime;
  readonly report: FailureReporter;
  /** How often a primary shows that it is alive, in milliseconds. */
  readonly heartbeatMs: number;
  /** After this many milliseconds without a sign of life, a node counts as gone. */
  readonly suspectMs: number;
  /** After this many milliseconds a semi-synchronous write no longer waits for replicas. */
  readonly degradeAfterMs: number;
  readonly maxQueueBytes: number;
  readonly originInTokens: boolean;
}

/** The settings of a group, with the members that its node knows at each moment. */
export function liveGroup(
  settings: Omit<Group, 'members' | 'others' | 'sets'>,
  copies: number | undefined,
): Group {
  const { membership } = settings;
  const setsNow = (): readonly VotingSet[] => membership.roster.sets.map((nodes) => votingSet(nodes, copies));
  let sets = setsNow();
  membership.onRoster(() => (sets = setsNow()));
  return {
    ...settings,
    get members() {
      return membership.roster.active;
    },
    get others() {
      return membership.roster.others;
    },
    get sets() {
      return sets;
    },
  };
}

/** The rules of a group with a primary, for its option `copies`. */
export function primaryRules(copies: number | undefined): MemberRules {
  return {
    check: (nodes) =>
      void integerOption('copies', votingSet(nodes, copies).copies, { max: nodes.length - 1 }),
    spare: (nodes) => nodes.length - changeQuorum(votingSet(nodes, copies)),
  };
}

function votingSet(nodes: readonly string[], copies = Math.floor(nodes.length / 2)): VotingSet {
  return { nodes, members: nodes.length, copies };
}
