import {
  type Entry,
  type ReplicaStore,
  type StoredHead,
  StaleWriterError,
} from '@quorate/replication-adapters';
import { type SqlConnection, toSafeInteger } from '@quorate/sql';
import { unprepared } from '@quorate/sql/internal';
import { sql } from '../sql.gen.js';
import { SqlStoreBase } from './sql-base.js';
import { entryOf, type EntryRow } from './sql-entry-row.js';

/** Rows of one statement. SQLite takes at most 32,766 parameters. */
const ROWS_AT_ONCE = 1_000;

/** A copy in MariaDB, MySQL or SQLite. The statements are the same for all; each write is a transaction. */
export class PlainSqlStore extends SqlStoreBase<'mysql' | 'sqlite'> implements ReplicaStore {
  append(head: StoredHead, after: number, entries: readonly Entry[]): Promise<void> {
    return this.#write(head, after, async (tx) => {
      for (let at = 0; at < entries.length; at += ROWS_AT_ONCE) {
        const page = entries.slice(at, at + ROWS_AT_ONCE);
        await tx.query(
          'insert into quorate_entry (name, seq, epoch, at_ms, hash, entry_key, value) values ' +
            page.map(() => '(?, ?, ?, ?, ?, ?, ?)').join(', '),
          page.flatMap(({ seq, epoch, atMs, hash, key, value }) => [
            this.parts.name,
            seq,
            epoch,
            atMs,
            hash,
            key,
            value === undefined ? null : Buffer.from(value),
          ]),
        );
      }
      return entries.at(-1)?.seq ?? after;
    });
  }

  truncate(head: StoredHead, after: number, keep: number): Promise<void> {
    return this.#write(head, after, async (tx) => {
      await tx.query('delete from quorate_entry where name = ? and seq > ?', [this.parts.name, keep]);
      const { rows } = await tx.query<{ last: unknown }>(
        'select coalesce(max(seq), 0) as last from quorate_entry where name = ?',
        [this.parts.name],
      );
      return toSafeInteger(rows[0]?.last);
    });
  }

  get(key: string): Promise<Entry | undefined> {
    // Without statistics, SQLite would walk back through the log to save the sorting.
    const index = this.parts.db.dialect === 'sqlite' ? 'indexed by quorate_entry_key' : '';
    return this.#newest(`${index} where name = ? and entry_key = ?`, key);
  }

  at(seq: number): Promise<Entry | undefined> {
    return this.#newest('where name = ? and seq <= ?', seq);
  }

  async compact(
    to: number,
    reap: number,
    done: { readonly to: number; readonly reap: number },
  ): Promise<void> {
    await this.parts.db.transaction(
      async (tx) => {
        const remove = async (text: string, values: readonly unknown[]): Promise<void> => {
          const { rows } = await tx.query<{ seq: unknown }>(text, values);
          for (let at = 0; at < rows.length; at += ROWS_AT_ONCE) {
            const page = rows.slice(at, at + ROWS_AT_ONCE).map(({ seq }) => toSafeInteger(seq));
            const places = page.map(() => '?').join(', ');
            await unprepared(tx).query(`delete from quorate_entry where name = ? and seq in (${places})`, [
              this.parts.name,
              ...page,
            ]);
          }
        };
        await remove(sql['replaced.plain'], [this.parts.name, done.to, to, this.parts.name]);
        await remove(sql['reapable.plain'], [this.parts.name, done.reap, reap, to]);
      },
      { statementTimeoutMs: this.parts.compactionMs },
    );
  }

  async #newest(condition: string, value: string | number): Promise<Entry | undefined> {
    const text = `select * from quorate_entry ${condition} order by seq desc limit 1`;
    const { rows } = await this.parts.db.query<EntryRow>(text, [this.parts.name, value]);
    return rows[0] && entryOf(rows[0]);
  }

  /** Checks the head, runs `change`, which returns the last place from now on, and replaces the head. */
  async #write(
    head: StoredHead,
    after: number,
    change: (tx: SqlConnection<'mysql' | 'sqlite'>) => Promise<number>,
  ): Promise<void> {
    const { epoch, notes, replaces } = head;
    const lock = this.parts.db.dialect === 'mysql' ? ' for update' : '';
    await this.parts.db.transaction(async (tx) => {
      const { rows } = await tx.query<{ epoch: unknown; last_seq: unknown; notes: string }>(
        `select epoch, last_seq, notes from quorate_replica where name = ?${lock}`,
        [this.parts.name],
      );
      const [row] = rows;
      const stored = { epoch: toSafeInteger(row?.epoch ?? 0), last: toSafeInteger(row?.last_seq ?? 0) };
      const isExpected = rows.some(({ notes }) => notes === (replaces ?? notes));
      if (!isExpected || stored.epoch > epoch || stored.last !== after)
        throw new StaleWriterError(epoch, after, stored);
      const last = await change(tx);
      await tx.query('update quorate_replica set epoch = ?, notes = ?, last_seq = ? where name = ?', [
        epoch,
        notes,
        last,
        this.parts.name,
      ]);
    });
  }
}
