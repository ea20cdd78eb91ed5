/** The requests with which a run compares its copy with the source. They are plain data, so `remoteTarget` passes them on. */
import type { SourceTable, TargetCall } from '../contract.js';
import type { ColumnType } from './compared-texts.js';

/** The method of our own targets that answers them. A symbol, because a target passes through the user's code, which may spread it. */
export const COMPARE: unique symbol = Symbol.for('quorate.sync.compare');

export type CompareRequest =
  /** Answered with `saved`. */
  | { readonly step: 'load' }
  | { readonly step: 'save'; readonly text: string }
  /** Answered with `definitions`. */
  | { readonly step: 'definitions' }
  /** Answered with `isMissing`. */
  | { readonly step: 'find'; readonly id: string }
  /** Takes a snapshot and begins its scan. Answered with `columns`, unless the copy is not at `position`. */
  | {
      readonly step: 'begin';
      readonly id: string;
      readonly table: SourceTable;
      readonly types: readonly string[];
      readonly position: string;
    }
  /** Waits a moment. Answered with `sum` or `isRunning`, or with neither if the scan is unknown or was given up. */
  | { readonly step: 'result'; readonly id: string }
  | { readonly step: 'cancel'; readonly id: string };

export interface CompareAnswer {
  readonly saved?: string | undefined;
  /** The `id` of each table that should equal its source, with a text that changes when the table is altered. */
  readonly definitions?: readonly (readonly [id: string, definition: string])[];
  /** With `definitions`: the served target is a user's wrapper. */
  readonly isWrapped?: boolean;
  /** For each column of the source, the column that the copy writes it to, if there is one. */
  readonly columns?: readonly (ColumnType | undefined)[];
  readonly sum?: string | undefined;
  readonly isRunning?: boolean;
  /** The target has no copy of the table with that `id`. */
  readonly isMissing?: boolean;
}

/** A target that may answer the requests. */
export interface Comparable {
  readonly [COMPARE]?: (name: string, request: CompareRequest, call: TargetCall) => Promise<CompareAnswer>;
}
