import type { Entry, KeyRange, StoredLog } from '@quorate/replication-adapters';
import { type Dialect, type SqlDatabase, sqlStateOf, toSafeInteger } from '@quorate/sql';
import { textOf, withPlaceholders } from '@quorate/sql/internal';
import { sql } from '../sql.gen.js';
import {
  entriesOf,
  entryOf,
  type EntryRow,
  type HeadRow,
  type PageRow,
  storedLogOf,
} from './sql-entry-row.js';

/** The parts of a store in any dialect. */
export interface SqlStoreParts<D extends Dialect> {
  readonly db: SqlDatabase<D>;
  readonly name: string;
  /** The deadline of a statement that compacts, in milliseconds. */
  readonly compactionMs: number;
  /** Creates the tables and the row of this copy, if they are missing. */
  readonly prepare: () => Promise<void>;
}

interface KeyRow {
  readonly entry_key: string | Uint8Array;
}

const [FEWEST_ROWS, FIRST_ROWS, MOST_ROWS] = [16, 256, 5_000];
const MOST_BYTES = 32 * 1024 * 1024;
/** The SQL states for a table that does not exist, of PostgreSQL and MySQL. SQLite only says it in words. */
const NO_SUCH_TABLE = /^42P01$|^42S02$|no such table/;

/** The reads that are alike in all dialects. */
export class SqlStoreBase<D extends Dialect> {
  /** How many rows the next page may look at. It follows the size of the entries. */
  #pageRows = FIRST_ROWS;

  constructor(protected readonly parts: SqlStoreParts<D>) {}

  get copyName(): string {
    return this.parts.name;
  }

  async load(): Promise<StoredLog> {
    const { db, name, prepare } = this.parts;
    const load = async (): Promise<readonly HeadRow[]> =>
      (await db.query<HeadRow>(sql[db.dialect === 'postgres' ? 'load.postgres' : 'load.plain'], [name])).rows;
    const rows = await load().catch((error: unknown) => {
      if (NO_SUCH_TABLE.test(sqlStateOf(error) ?? '') || NO_SUCH_TABLE.test(String(error))) return [];
      throw error;
    });
    if (rows.length > 0) return storedLogOf(rows);
    // The database came back empty, or from before this copy.
    await prepare();
    return storedLogOf(await load());
  }

  async peek(): Promise<{ readonly notes: string; readonly last: number }> {
    const { db, name } = this.parts;
    const text = withPlaceholders(db.dialect, sql.peek);
    const [row] = (await db.query<{ notes: string; last_seq: unknown }>(text, [name])).rows;
    return { notes: row?.notes ?? '', last: toSafeInteger(row?.last_seq ?? 0) };
  }

  async keys({ from, before }: KeyRange, limit: number): Promise<readonly string[]> {
    const { db, name } = this.parts;
    // Without statistics, the planners of MySQL and SQLite may prefer the primary key, and sort the whole log.
    const index =
      db.dialect === 'sqlite' ? 'indexed by quorate_entry_key' : 'force index (quorate_entry_key)';
    const { rows } = await (db.dialect === 'postgres'
      ? db.query<KeyRow>(sql['keys.postgres'], [name, from, before ?? null, limit])
      : db.query<KeyRow>(
          `select distinct entry_key from quorate_entry ${index} where name = ? and entry_key >= ? ` +
            `${before === undefined ? '' : 'and entry_key < ?'} order by entry_key limit ?`,
          [name, from, ...(before === undefined ? [] : [before]), limit],
        ));
    return rows.map((row) => textOf(row.entry_key));
  }

  async read(after: number, wantedBytes: number): Promise<readonly Entry[]> {
    const { db, name } = this.parts;
    const limit = this.#pageRows;
    const maxBytes = Math.min(wantedBytes, MOST_BYTES);
    const entries =
      db.dialect === 'postgres'
        ? entriesOf((await db.query<PageRow>(sql['read.postgres'], [name, after, maxBytes, limit])).rows[0])
        : (await db.query<EntryRow>(sql['read.plain'], [name, after, limit, name, maxBytes])).rows.map(
            entryOf,
          );
    const bytes = entries.reduce((sum, { key, value }) => sum + key.length + (value?.length ?? 0), 0);
    if (bytes >= maxBytes) this.#pageRows = Math.min(MOST_ROWS, Math.max(FEWEST_ROWS, 2 * entries.length));
    else if (entries.length === limit) this.#pageRows = Math.min(MOST_ROWS, 8 * limit);
    return entries;
  }
}
