/** The types that connect the steps of a synchronisation. */
import type { HealthSource } from '@quorate/runtime';

/** A counter, or a hybrid time as `hlcToBigInt` of `@quorate/logical-clocks` makes it. */
export type Version = number | bigint;

/** A record as it was at one version. */
export interface Change<Row> {
  /** For a key of several columns, a JSON array of their texts. */
  readonly key: string;
  /** Rises with every change of the record. Without one, the change counts as the newest. */
  readonly version: Version | undefined;
  /** Undefined when the record was deleted. */
  readonly row: Row | undefined;
  /** Present when `row` lacks fields that did not change: the key of the stored record that has them. */
  readonly base?: string;
  /** From a source of several tables: the `id` of its table. */
  readonly table?: string;
  /** From a log: the record is new. */
  readonly inserted?: boolean;
  /** From a log: the record had this key before. The next change deletes that key. */
  readonly formerKey?: string;
  /** The fields of `row` that `schema` or `validate` have replaced. The source's types do not apply to them. */
  readonly converted?: readonly string[];
}

/** A table of a source. A target checks it against its own before it writes. */
export interface SourceTable {
  /** Its name, after its schema and a dot unless that is `public`. */
  readonly id: string;
  readonly schema: string;
  readonly name: string;
  /** Empty for a table without a key. */
  readonly key: readonly string[];
  readonly columns: readonly string[];
  /** The columns that the source generates. It sends only those that are in `columns`, too. */
  readonly generated?: readonly string[];
  /** The type of each of `columns`: in PostgreSQL's words, unless `dialect` says otherwise. */
  readonly types?: readonly string[];
  /**
   * The source's kind of server. With it, a target refuses a value of one of `types` that would mean something else in the copy.
   * Our sources leave it out if your code wraps the source or the target, because a wrapper may convert values.
   */
  readonly dialect?: 'postgres' | 'mysql';
  /** The source does not send its deletions. A new load must then keep the rows that it lacks. */
  readonly archived?: boolean;
  /** The target has refused the table. It is `outdated`, and gets no rows or changes until the run tries it again. */
  readonly waiting?: boolean;
}

/** Changes that travel together. */
export interface ChangeBatch<Row> {
  readonly changes: readonly Change<Row>[];
  /** The place in the source from which `collect` continues after this batch. */
  readonly position: string;
  /**
   * Whether the target deletes all its records first, as after a TRUNCATE. If a full load begins with it, a target may instead
   * merge the load into its records, and then delete the rest.
   */
  readonly reset?: boolean;
  /** The `id`s of tables whose records the target deletes first. */
  readonly truncated?: readonly string[];
  /** The target refuses the batch if it has records: nothing says that they are an earlier copy of this source. */
  readonly expectsEmpty?: boolean;
  /** The next batch continues this one, and readers of the target should see both or neither. */
  readonly more?: boolean;
  /** A part of a load that begins anew if it is interrupted. It need not survive a crash before a batch without this does. */
  readonly provisional?: boolean;
  /** The changes come from a log, each exactly once: `rows` of a full load, or `changes` in the order in which they were made. */
  readonly log?: 'rows' | 'changes';
  /** The source's tables, if it has any. */
  readonly tables?: readonly SourceTable[];
  /** The identity of the source's history, if `position` does not hold it. The target saves it with the position. */
  readonly history?: string;
  /**
   * Only for a target with `reloads`: the `id`s of the tables that wait for a reload. Their changes may not fit the records, and
   * may be skipped.
   */
  readonly outdated?: readonly string[];
  /**
   * Only for a target with `reloads`: the source loads a table again if the target rejects this batch with `COPY_DIFFERS`. It does
   * so with `false` too, but then a missing or surplus row is no reason for that.
   */
  readonly repairable?: boolean;
  /**
   * Only for a target with `reloads`: the batch belongs to a reload of some tables. Its batches come in a call of `receiveWhole`
   * of their own, while other calls continue. They are collected apart from the records, and replace those at the `end`, which must
   * follow the saved position `after`. The step `cancel` is for the run: it gives up every call that has not ended.
   */
  readonly reload?: {
    readonly step: 'rows' | 'changes' | 'end' | 'cancel';
    readonly tables: readonly string[];
    readonly after?: string | undefined;
  };
  /**
   * Only for a target with `states`: the `changes` are the rows that some keys had at one moment, in no order. Each key occurs once
   * in the batches that belong together. The target may have the row already, and may lack a row that is deleted. A deletion means
   * exactly the spelling of its key. Of the tables whose `id`s are in `whole`, the batches have all rows, and the target deletes
   * the others. All batches that belong together have the same `whole`. The `rows` of a first load have an empty one.
   */
  readonly states?: { readonly whole: readonly string[] };
}

/** The limits of a call of a target. */
export interface TargetCall {
  /** Aborts when the run no longer waits for the call. */
  readonly signal: AbortSignal;
  /** The milliseconds after which that happens. */
  readonly timeoutMs: number;
}

/** The run for which a source collects. */
export interface SyncRun {
  /** Asks the target for its position again, as after another run has ended. The next batch must follow that position. */
  readonly position: () => Promise<string | undefined>;
  /** The `history` that the target saved last. */
  readonly history: () => Promise<string | undefined>;
  /** Makes the health of the source's connection a part of the run's. */
  readonly watch: (connection: HealthSource) => void;
  /** Present if the target merges a new load into its records: only `whole` ones, or also single `tables` beside the changes. */
  readonly reloads?: 'whole' | 'tables';
  /** The target's `states`. */
  readonly states?: boolean;
  /** The target's `batchSize`. */
  readonly batchSize?: number;
  /** The `id`s of the tables whose copy the target found wrong, with the reasons. The source loads them again. */
  readonly differing?: ReadonlyMap<string, string>;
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
  readonly collect: (
    after: string | undefined,
    signal?: AbortSignal,
    run?: SyncRun,
  ) => AsyncIterable<ChangeBatch<Row>>;
}

/** The destination of changes. */
export interface SyncTarget<Row> {
  /** The position of the last batch that was received under this name. */
  readonly position: (name: string, call?: TargetCall) => Promise<string | undefined>;
  /** The `history` of the last batch under this name. Without it, a source that needs one cannot check it. */
  readonly history?: (name: string, call?: TargetCall) => Promise<string | undefined>;
  /**
   * Merges a batch into the records and saves its position, both or neither. Rejects unless the saved position is `after`, so
   * that a run that was overtaken changes nothing.
   */
  readonly receive: (
    name: string,
    batch: ChangeBatch<Row>,
    after: string | undefined,
    call?: TargetCall,
  ) => Promise<readonly Conflict<Row>[]>;
  /** Like `receive` for batches that belong together: stores all of them or none. Without it, each is stored alone. */
  readonly receiveWhole?: (
    name: string,
    batches: AsyncIterable<ChangeBatch<Row>>,
    after: string | undefined,
    call?: TargetCall,
  ) => Promise<readonly Conflict<Row>[]>;
  /** Says that `receiveWhole` understands the `reload` and `outdated` of batches, as those of `sqlTables` and `sqlTable` do. */
  readonly reloads?: boolean;
  /** Says that `receive` and `receiveWhole` understand the `states` of batches, as those of `sqlTables` do. */
  readonly states?: boolean;
  /** The number of changes in a batch that suits it best. `pgTablesSource` takes it as the default of `maxChanges`. */
  readonly batchSize?: number;
}
