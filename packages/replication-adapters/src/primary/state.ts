import { setMaxListeners } from 'node:events';
import type { Codec, PrimaryOptions } from '../contract.js';
import { withOrigin } from '../core/group-token.js';
import { formatToken, type Position } from '../core/position.js';
import { ReplicationError } from '../errors.js';
import type { ReplicaLog } from '../log/replica-log.js';
import { Condition } from '../support/condition.js';
import type { Group } from './group.js';
import type { Leadership } from './leadership.js';

/** The parts of a node. */
export interface NodeParts<T> {
  readonly group: Group;
  readonly log: ReplicaLog;
  readonly codec: Codec<T>;
  readonly keepEntries: number;
  readonly lease: PrimaryOptions<T>['lease'];
  readonly onLostWrites: PrimaryOptions<T>['onLostWrites'];
}

/** A position in the log as the token or version that users get. */
export function tokenOf<T>({ group, log }: NodeParts<T>, position: Position): string {
  const origin = group.originInTokens ? log.lineage.origin : undefined;
  return withOrigin(formatToken(position), origin?.id);
}

/** A primary, and the epoch that it leads. */
export interface KnownPrimary {
  readonly id: string;
  readonly epoch: number;
}

/** The knowledge about the primary that a node's follower, candidate and request handlers share. */
export class NodeState {
  /** Notified when a primary comes or goes, and when this node has new entries. */
  readonly changed: Condition;
  primary: KnownPrimary | undefined;
  /** This node's own leadership, while it leads. */
  leadership: Leadership | undefined;
  /** When this node last heard from a primary, or from a node that is about to become one. */
  heardMs = -Infinity;
  /** The members that have forwarded writes to this node. */
  readonly forwarders = new Set<string>();
  readonly #stop = new AbortController();

  constructor(private readonly group: Group) {
    this.changed = new Condition(group.runtime);
    // Every call in flight adds a listener, and there may be any number of calls.
    setMaxListeners(0, this.#stop.signal);
  }

  /** Whether this node leads, or has lately heard from a node that leads or is about to. */
  get hasPrimary(): boolean {
    const { runtime, suspectMs } = this.group;
    return this.leadership !== undefined || runtime.monotonic() - this.heardMs < suspectMs;
  }

  /** Aborts when the node is closed or cannot go on. The reason is the error for callers. */
  get stopped(): AbortSignal {
    return this.#stop.signal;
  }

  /** Notes a sign of life from a primary or a candidate. */
  heard(): void {
    this.heardMs = this.group.runtime.monotonic();
  }

  /** Forgets this node's leadership. Another node may have been elected meanwhile. */
  endLeadership(): void {
    this.leadership = undefined;
    if (this.primary?.id === this.group.self) this.primary = undefined;
  }

  stop(reason: ReplicationError): void {
    this.#stop.abort(reason);
    this.changed.notifyAll();
  }

  /** Reports a failure of background work. A diverged store stops the node. */
  failed(error: unknown): void {
    if (this.stopped.aborted) return;
    if (error instanceof ReplicationError && error.code === 'STORE_DIVERGED') this.#stop.abort(error);
    this.group.report(error);
  }
}
