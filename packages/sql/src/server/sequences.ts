/**
 * Repairs sequences of PostgreSQL that are behind their tables. Logical replication copies rows and no sequences, so after such an
 * upgrade new rows would be numbered before the old ones, or collide with them.
 */
import type { ErrorReporter } from '@quorate/runtime';
import type { Dialect, SqlDatabase, SqlTransaction } from '../contract.js';
import { sqlStateOf } from '../core/classify.js';
import { SqlError } from '../errors.js';

/** A table whose identity column `seq` orders its rows. */
export interface NumberedTable {
  readonly table: string;
  /** A table to which rows move with their numbers. */
  readonly alsoIn?: string;
  /** A query for the highest number in both, if `max(seq)` would read them whole. */
  readonly highest?: string;
  /** The column with the time of a row. Without it, every row whose number the sequence has passed counts as new. */
  readonly time?: string;
}

const NOT_ALLOWED = '42501';

/** Returns a row if the sequence is behind. */
function behind({ table, highest = `select max(seq) from ${table}` }: NumberedTable): string {
  return `select drawn::text as drawn, highest::text as highest from (
    select last_value - (not is_called)::int as drawn, (${highest}) as highest from ${table}_seq_seq offset 0
  ) as numbers where highest > drawn`;
}

/** Checks the tables once on each server that a part meets. */
export class SequenceCheck {
  readonly #db: SqlDatabase<Dialect>;
  readonly #tables: readonly NumberedTable[];
  readonly #report: ErrorReporter;
  #checked: string | undefined;
  #last: { readonly history: string; readonly done: Promise<void> } | undefined;

  constructor(db: SqlDatabase<Dialect>, tables: readonly NumberedTable[], report: ErrorReporter) {
    this.#db = db;
    this.#tables = tables;
    this.#report = report;
  }

  /** The server whose check ended last. */
  get checked(): string | undefined {
    return this.#checked;
  }

  /** Resolves when the rows on this server may be read in order. After a rejection, the next call tries again. */
  async on(history: string): Promise<void> {
    if (this.#last?.history !== history) this.#last = { history, done: this.#checkAll() };
    await this.#last.done.catch((error: unknown) => {
      this.#last = undefined;
      throw error;
    });
    this.#checked = history;
  }

  async #checkAll(): Promise<void> {
    for (const numbered of this.#tables) {
      // A role that may not read a sequence cannot tell.
      const found = await ifAllowed(this.#db.query(behind(numbered), [], { urgent: true }));
      if (found === undefined || found.rows.length === 0) continue;
      const limits = { isolation: 'read committed', urgent: true } as const;
      const isRepaired = await ifAllowed(this.#db.transaction((tx) => repair(tx, numbered), limits));
      const outcome = isRepaired
        ? 'it was repaired, and the newer rows follow the older ones again'
        : 'newer rows pass older ones until this role may update the sequence and write to the table';
      const error = new SqlError(
        'SEQUENCE_BEHIND',
        `the sequence of ${numbered.table} began again; ${outcome}`,
      );
      this.#report(error, 'the database was copied without its sequences');
    }
  }
}

function ifAllowed<T>(call: Promise<T>): Promise<T | undefined> {
  return call.catch((error: unknown) => {
    if (sqlStateOf(error) !== NOT_ALLOWED) throw error;
    return undefined;
  });
}

/** Moves the rows that were numbered since the restart behind all older ones, and then the sequence behind them. */
async function repair(tx: SqlTransaction<Dialect>, numbered: NumberedTable): Promise<true> {
  const { table, alsoIn, time } = numbered;
  const tables = alsoIn === undefined ? [table] : [table, alsoIn];
  // Writers queue behind this lock, so it does not wait long for one that is open.
  await tx.query(`set local lock_timeout = '2s'`);
  await tx.query(`lock table ${tables.join(', ')} in exclusive mode`);
  const [numbers] = (await tx.query<{ drawn: string; highest: string }>(behind(numbered))).rows;
  // Another process was first.
  if (numbers === undefined) return true;
  const values = [numbers.drawn, numbers.highest];
  const lastOld = tables.map(
    (one) => `(select max(${String(time)}) from ${one} where seq > $1::bigint and seq <= $2::bigint)`,
  );
  const isNew = time === undefined ? 'true' : `${time} > greatest(${lastOld.join(', ')})`;
  // An identity column cannot be updated.
  for (const one of tables)
    await tx.query(
      `with moved as (delete from ${one} as t where seq <= $1::bigint and ${isNew} returning t as whole, seq)
       insert into ${one} overriding system value
       select renumbered.* from moved, json_populate_record(whole, json_build_object('seq', moved.seq + $2::bigint)) as renumbered`,
      values,
    );
  // Last, because no rollback undoes it.
  await tx.query(`select setval('${table}_seq_seq', $1::bigint + $2::bigint)::text`, values);
  return true;
}
