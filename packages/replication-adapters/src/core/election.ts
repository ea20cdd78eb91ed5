/**
 * Decides which node may become the primary, and whose log it must have.
 *
 * A write that was acknowledged as synchronous is on the primary and on `copies` replicas: on copies + 1 of N nodes. So
 * any N - copies nodes include one that has it. A candidate asks that many nodes to promise its epoch. From then on
 * they accept nothing from an earlier primary. The candidate starts with the log that is furthest ahead among them:
 *
 * ```text
 * ask everybody ──too few, or the primary is alive──▶ give up
 *      │ enough
 *      ▼
 * have them promise a new epoch ──too few──▶ give up
 *      │ enough
 *      ▼
 * copy the log that is furthest ahead ──▶ mark the epoch in it ──▶ lead
 * ```
 *
 * A node that lost its disk has forgotten what it acknowledged. It counts as absent until it has caught up with a
 * primary. If every member answers, there is nothing else to wait for. That is also how a new group begins.
 *
 * A node that copies across compacted entries has gaps too, but it counts. Only committed entries are compacted, and it lacked
 * them: so all that it ever acknowledged is on copies + 1 other nodes. Its log is never the one to start with.
 *
 * Sources: L. Lamport, "The Part-Time Parliament", 1998 (promises); D. Ongaro, "Consensus: Bridging Theory and Practice",
 * 2014, 3.6 (the log that is ahead); H. Howard et al., "Flexible Paxos", 2016 (quorums of different sizes).
 */
import { comparePositions, type Position } from './position.js';

/** The quorums of a group. */
export interface Quorums {
  readonly members: number;
  /** Replicas that have a synchronous write when it is acknowledged. */
  readonly copies: number;
}

/** A set of members that must give a quorum. While the members change there are several. */
export interface VotingSet extends Quorums {
  readonly nodes: readonly string[];
}

/** A node's answer to a candidate. */
export interface Survey {
  readonly node: string;
  /** The highest epoch that it has promised or seen. */
  readonly epoch: number;
  /** Whether it promised the candidate's epoch. */
  readonly granted: boolean;
  /** Whether it hears from a primary. */
  readonly hasPrimary: boolean;
  readonly last: Position;
  /** Whether it has all entries up to its last one. A new disk does not until it has caught up. */
  readonly complete: boolean;
  /** Whether it is incomplete only because it copies across compacted entries. */
  readonly lagging?: boolean;
}

/** How many nodes must answer so that no synchronous write is missed. */
export function electionQuorum({ members, copies }: Quorums): number {
  return members - copies;
}

/** How many nodes a candidate needs, itself included. Without a lease, a majority must agree that the primary is gone. */
export function campaignQuorum(quorums: Quorums, leased: boolean): number {
  const least = electionQuorum(quorums);
  return leased ? least : Math.max(least, Math.floor(quorums.members / 2) + 1);
}

/**
 * How many nodes, itself included, must answer a primary to prove that no other node has taken over and acknowledged a
 * write.
 */
export function readQuorum({ members, copies }: Quorums): number {
  return Math.max(members - copies, copies + 1);
}

/**
 * How many nodes of a set must take part in a change of members, and in an election during one. They meet every other
 * quorum, so two candidates never get the same epoch although they know different members.
 */
export function changeQuorum(quorums: Quorums): number {
  return Math.max(readQuorum(quorums), campaignQuorum(quorums, false));
}

/** The lowest epoch above `seen` that belongs to the candidate. No two members ever choose the same one. */
export function nextEpoch(seen: number, candidate: string, members: readonly string[]): number {
  const sorted = [...members].sort();
  return (Math.floor(seen / sorted.length) + 1) * sorted.length + sorted.indexOf(candidate);
}

/**
 * The node whose log the candidate must copy before it leads, preferably itself. Undefined if too few nodes have
 * answered. `answers` are the granting ones, including the candidate's own.
 */
export function bestLog(candidate: string, answers: readonly Survey[], quorums: Quorums): string | undefined {
  const voters = answers.filter(({ complete }) => complete);
  const counted = answers.filter(({ complete, lagging }) => complete || lagging === true).length;
  if (counted < electionQuorum(quorums) && answers.length < quorums.members) return undefined;
  // No node has any entries: this is a new group.
  if (counted === 0) return answers.every(({ last }) => last.seq === 0) ? candidate : undefined;
  let best: Survey | undefined;
  for (const one of voters) {
    const ahead = best === undefined ? 1 : comparePositions(one.last, best.last);
    if (ahead > 0 || (ahead === 0 && one.node === candidate)) best = one;
  }
  return best?.node;
}

/** Like {@link bestLog} for several sets, each of which must have given `needed` answers. */
export function bestLogOfAll(
  candidate: string,
  answers: readonly Survey[],
  sets: readonly VotingSet[],
  needed: (set: Quorums) => number,
): string | undefined {
  let best: Survey | undefined;
  for (const set of sets) {
    const own = answers.filter(({ node }) => set.nodes.includes(node));
    const donor = own.length < needed(set) ? undefined : bestLog(candidate, own, set);
    const one = answers.find(({ node }) => node === donor);
    if (one === undefined) return undefined;
    if (best === undefined || comparePositions(one.last, best.last) > 0) best = one;
  }
  return best?.node;
}
