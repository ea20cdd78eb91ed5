import type { Runtime } from '@quorate/runtime';
import type { FailureReporter } from '../failures.js';
import type { Membership } from '../history/membership.js';
import type { Peers } from '../history/peers.js';
import type { Quorums } from '../core/election.js';

/** The settings and resources that all parts of a node share. */
export interface Group {
  readonly name: string;
  readonly self: string;
  readonly members: readonly string[];
  readonly others: readonly string[];
  readonly quorums: Quorums;
  readonly transport: Peers;
  readonly membership: Membership;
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
