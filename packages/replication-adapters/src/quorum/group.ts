import type { Runtime } from '@quorate/runtime';
import type { Codec } from '../contract.js';
import type { FailureReporter } from '../support/failures.js';
import type { OpenStore } from '../history/supervisor.js';
import type { KeyStore, Owners } from './key-store.js';
import type { Layout } from './layout.js';

/** The parts of a node in a leaderless group. */
export interface QuorumParts<T> extends OpenStore {
  /** The name of the group. */
  readonly name: string;
  readonly report: FailureReporter;
  readonly runtime: Runtime;
  readonly keys: KeyStore;
  /** The owners and quorums of this moment. It changes with the members: do not keep it. */
  readonly layout: Layout;
  readonly owners: Owners;
  readonly codec: Codec<T>;
  readonly merge: ((values: readonly T[]) => T) | undefined;
  readonly maxValueBytes: number;
  readonly antiEntropyMs: number;
  readonly movePauseMs: number;
  readonly keepDeletionsMs: number;
}

/** How long one node may take to answer one question. */
export const ANSWER_MS = 2_000;
