import type { Runtime } from '@quorate/runtime';
import type { Codec } from '../contract.js';
import type { FailureReporter } from '../support/failures.js';
import type { OpenStore } from '../history/supervisor.js';

/** The parts of a node in a causal group. */
export interface CausalParts<T> extends OpenStore {
  readonly report: FailureReporter;
  readonly runtime: Runtime;
  readonly codec: Codec<T>;
  readonly maxValueBytes: number;
  readonly keepEntries: number;
}
