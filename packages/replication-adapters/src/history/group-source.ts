/** How `backup` gets the data of a whole group from one of its running nodes. */
import type { CallOptions, ConsensusOptions } from '../contract.js';
import type { Lineage } from '../core/lineage.js';
import type { Position } from '../core/position.js';
import type { ReplicaStore } from '../store.js';

/**
 * The method of a node that returns a {@link GroupSource}. A symbol, because the user hands the node to `backup`, which may be of another
 * copy of this package.
 */
export const GROUP_SOURCE = Symbol.for('@quorate/replication-adapters#groupSource');

/** The node's own store, which has caught up with the group. */
export interface OwnCopy {
  readonly kind: 'own copy';
  /** Resolves with whether the group keeps the store's entries up to `end` for good. */
  confirm(end: Position): Promise<boolean>;
}

/** The versions of every key, merged from the members of a group without a primary. */
export interface MergedCopies {
  readonly kind: 'merged copies';
  readonly values: ReadonlyMap<string, Uint8Array>;
  /** The group's origin, the sweeps that were announced before the copies were read, and those that were finished after it. */
  readonly lineage: Pick<Lineage, 'origin' | 'announced' | 'swept'>;
}

/** Data with every write that the group had acknowledged when it was asked for. */
export type GroupSource =
  | ((OwnCopy | MergedCopies) & { readonly store: ReplicaStore })
  | { readonly kind: 'log'; readonly log: ConsensusOptions<unknown>['log'] };

/** A node that `replicate` returned. */
export interface SourceNode {
  [GROUP_SOURCE](options: CallOptions): Promise<GroupSource>;
}

/** Tells a node from a store or a log. */
export const isNode = (data: object): data is SourceNode => GROUP_SOURCE in data;
