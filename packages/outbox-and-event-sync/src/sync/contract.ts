/** The types that connect the steps of a synchronisation. */

/** A counter, or a hybrid time as `hlcToBigInt` of `@quorate/logical-clocks` makes it. */
export type Version = number | bigint;

/** A record as it was at one version. */
export interface Change<Row> {
  readonly key: string;
  /** Rises with every change of the record. Without one, the change counts as the newest. */
  readonly version: Version | undefined;
  /** Undefined when the record was deleted. */
  readonly row: Row | undefined;
  /** Present when `row` lacks fields that did not change: the key of the stored record that has them. */
  readonly base?: string;
}

/** Changes that travel together. */
export interface ChangeBatch<Row> {
  readonly changes: readonly Change<Row>[];
  /** The place in the source from which `collect` goes on after this batch. */
  readonly position: string;
  /** Whether the target deletes all its records first, as after a TRUNCATE. */
  readonly reset?: boolean;
}

/** A change that differs from the stored record and is not newer, or whose `base` is missing. */
export interface Conflict<Row> {
  readonly stored: Change<Row> | undefined;
  readonly incoming: Change<Row>;
  /** The result of the merge. */
  readonly kept: Change<Row> | undefined;
}

/** The origin of changes. Any async generator function will do as `collect`. */
export interface SyncSource<Row> {
  /**
   * Yields the batches after a position, from the beginning without one. The next batch is asked for when the target has the
   * last. A source that waits for changes ends the wait when `signal` aborts.
   */
  readonly collect: (after: string | undefined, signal?: AbortSignal) => AsyncIterable<ChangeBatch<Row>>;
}

/** The destination of changes. */
export interface SyncTarget<Row> {
  /** The position of the last batch that was received under this name. */
  readonly position: (name: string) => Promise<string | undefined>;
  /**
   * Merges a batch into the records and saves its position, both or neither. Rejects unless the saved position is `after`, so
   * that a run that was overtaken changes nothing.
   */
  readonly receive: (
    name: string,
    batch: ChangeBatch<Row>,
    after: string | undefined,
  ) => Promise<readonly Conflict<Row>[]>;
}
