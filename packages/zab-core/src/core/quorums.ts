import { type VoteOutcome, voteOutcome, type Voters, quorumIndex } from '@quorate/replicated-log/core';
import type { Index } from '@quorate/durable-log';
import type { NodeId } from '@quorate/transport';
import { sha256 } from './sha256.js';

/**
 * Quorums other than plain majorities. They belong to the log: a node does not start with others than before, and nodes
 * with different ones do not follow each other.
 */
export interface QuorumOptions {
  /** Votes of a node, more than zero; one for nodes that are not named. */
  readonly weights?: Readonly<Record<NodeId, number>>;
  /**
   * Nodes in groups, such as data centres: a quorum is more than half of the weight in more than half of the groups.
   * All other nodes together form one group.
   */
  readonly groups?: readonly (readonly NodeId[])[];
}

/** A short name that two nodes share exactly if their weights and groups are the same, in any order. */
function nameOf({ weights = {}, groups = [] }: QuorumOptions): string {
  const parts = [
    Object.entries(weights)
      .filter(([, weight]) => weight !== 1)
      .sort(),
    groups.map((nodes) => [...nodes].sort()).sort(),
  ];
  return sha256(JSON.stringify(parts)).slice(0, 16);
}

/**
 * Decides whether nodes are a quorum: by majority, by weight, or by weight within groups (hierarchical quorums, as in
 * ZooKeeper). Any two quorums of one set of voters have a node in common.
 */
export class Quorums {
  /** Names the weights and groups in messages and in the hard state; undefined for plain majorities. */
  readonly name: string | undefined;
  private readonly plain: boolean;
  /** The group of each node that is named. */
  private readonly groupOf = new Map<NodeId, number>();

  constructor(private readonly options: QuorumOptions) {
    this.plain = options.weights === undefined && options.groups === undefined;
    this.name = this.plain ? undefined : nameOf(options);
    for (const [group, nodes] of (options.groups ?? []).entries()) {
      for (const id of nodes) this.groupOf.set(id, group);
    }
  }

  /** Whether old and new quorums always overlap when a single voter is added or removed. */
  get overlapOnSingleChange(): boolean {
    return this.plain;
  }

  /**
   * The outcome of a vote so far, given who granted (true), who refused (false) and who has not answered (undefined).
   */
  outcome(voters: Voters, granted: (voter: NodeId) => boolean | undefined): VoteOutcome {
    if (this.plain) return voteOutcome(voters, granted);
    const both = [voters.incoming, voters.outgoing].filter(({ length }) => length > 0);
    if (both.every((set) => this.isQuorum(set, (id) => granted(id) === true))) return 'won';
    return both.every((set) => this.isQuorum(set, (id) => granted(id) !== false)) ? 'pending' : 'lost';
  }

  /** The highest index that a quorum has reached. */
  reachedIndex(voters: Voters, reached: (voter: NodeId) => Index): Index {
    if (this.plain) return quorumIndex(voters, reached);
    const indices = [...voters.incoming, ...voters.outgoing].map(reached).sort((one, other) => other - one);
    const isReached = (index: Index): boolean => this.outcome(voters, (id) => reached(id) >= index) === 'won';
    return indices.find(isReached) ?? 0;
  }

  isQuorum(voters: readonly NodeId[], has: (voter: NodeId) => boolean): boolean {
    const groups = new Map<number, { total: number; held: number }>();
    for (const id of voters) {
      const name = this.groupOf.get(id) ?? -1;
      const group = groups.get(name) ?? { total: 0, held: 0 };
      groups.set(name, group);
      const weight = this.options.weights?.[id] ?? 1;
      group.total += weight;
      if (has(id)) group.held += weight;
    }
    const won = [...groups.values()].filter(({ total, held }) => held * 2 > total).length;
    return won * 2 > groups.size;
  }
}
