/** The entries that `LogReader` makes of a binary log. */

/** A place between two events. */
export interface LogPosition {
  readonly file: string;
  /** The bytes before it in the file. It does not wrap at 4 GiB. */
  readonly offset: number;
  /** The second in which the file was created. It tells a file from an earlier one with the same name. */
  readonly createdAt: number;
}

/** A table with its database. */
export interface TableName {
  readonly schema: string;
  readonly name: string;
}

/** A column whose values are read from the log, as the catalog describes it. */
export interface LoggedColumn {
  /** Its place among all columns of the table, from 0. */
  readonly index: number;
  /** `column_type` of the catalog, such as `int(5) unsigned zerofill` or `enum('a','b')`. */
  readonly type: string;
  /** For text in a character set of single bytes: the character of each byte, or undefined if it has none. Otherwise text is UTF-8. */
  readonly characters?: readonly (string | undefined)[];
}

/** The values that are wanted of a table's rows. */
export interface RowLayout {
  readonly columns: readonly LoggedColumn[];
  /** The number of columns in the catalog. */
  readonly columnCount: number;
  /** The most columns that the log may have beyond those: the server appends hidden ones for some indexes. */
  readonly hiddenColumns: number;
}

/**
 * The values of a {@link RowLayout}'s `columns`, each spelled as `textSql` spells it in UTC. A value is undefined if the image lacks
 * the column, or if SQL could not find the value again, as with the 31st of February.
 */
export type RowImage = readonly (string | null | undefined)[];

/** One changed row. An insert has no `before`, and a deletion no `after`. A column that `after` lacks has its value of `before`. */
export interface RowChange {
  readonly before?: RowImage;
  readonly after?: RowImage;
}

/** The rows of one event. */
export interface RowsEntry {
  readonly kind: 'rows';
  readonly table: TableName;
  /** Decodes the rows, which is only possible until the next entry is taken. Undefined if the event does not fit the layout. */
  readonly read: (layout: RowLayout) => readonly RowChange[] | undefined;
}

/**
 * An entry of the log. A transaction is a `begin`, any `rows`, `migration` and `unreadable` entries, and an `end`. There is exactly
 * one for each GTID event, anonymous or not, also for a lone statement such as `alter table` or `xa commit`. An incident is a
 * transaction, too. A `file` within a transaction means that a crash has cut the transaction off.
 */
export type LogEntry =
  | RowsEntry
  /** The first entry, and the first of each later file. With `followsCrash`, the file before it had no rotate or stop event. */
  | { readonly kind: 'file'; readonly followsCrash: boolean }
  /** With `isBranch`, its rows take effect only with an `xa commit`, unless it ends with `commit`. It comes before the first rows. */
  | { readonly kind: 'begin'; readonly isBranch: boolean }
  /** A statement that may have changed the definitions or the rows of these tables, and of all tables in these databases. */
  | {
      readonly kind: 'migration';
      readonly tables: readonly TableName[];
      readonly schemas: readonly string[];
      /** `create table if not exists`, which MySQL also logs when it has done nothing. */
      readonly onlyIfMissing?: true;
    }
  /** Something that may have changed any row. The `reason` is a phrase such as "a statement was logged instead of its rows". */
  | { readonly kind: 'unreadable'; readonly reason: string }
  | { readonly kind: 'end'; readonly outcome: 'commit' }
  /** `xid` is spelled by `xidOf`. */
  | {
      readonly kind: 'end';
      readonly outcome: 'xa prepare' | 'xa commit' | 'xa rollback';
      readonly xid: string;
    }
  /** From MariaDB: all transactions in the files before this one are committed. */
  | { readonly kind: 'checkpoint'; readonly file: string }
  /** An event outside of transactions that changes no row, or a heartbeat. The position may have moved. */
  | { readonly kind: 'idle' };

/** The text that identifies an XA branch. */
export function xidOf(format: number, gtrid: Uint8Array, bqual: Uint8Array): string {
  const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex');
  return `X'${hex(gtrid)}',X'${hex(bqual)}',${format}`;
}
