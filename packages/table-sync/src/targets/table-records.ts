/** What a run remembers of the tables that it has filled, to notice one that no longer has the rows which the position claims. */
import type { SqlRow } from '@quorate/sql';
import type { ChangeBatch } from '../contract.js';
import { CopyDiffersError } from '../errors.js';
import type { Table } from '../tables/table.js';
import type { CopyTables } from './copy-tables.js';
import type { Writing } from './sql-target.js';

/** By the `id` of each table. See `docs/reference/formats.md`. */
type Records = Readonly<Record<string, { readonly created: string } | undefined>>;

/**
 * Compares a new reading of the catalog with the run's records, and saves it. Throws `COPY_DIFFERS` for the tables that have to be
 * read again, unless the batch does that, or its source cannot. The transaction must hold the position.
 */
export async function checkRecords(
  { tx, note, records }: Writing,
  copy: CopyTables,
  batch: ChangeBatch<SqlRow>,
): Promise<void> {
  const { log, reset, repairable, reload, states, outdated = [] } = batch;
  const loaded = [...outdated, ...(reload?.tables ?? []), ...(states?.whole ?? [])];
  const refuse = (tables: readonly Table[], reason: string): void => {
    if (tables.length === 0) return;
    throw new CopyDiffersError(
      tables.map((table) => copy.idOf(table)),
      reason,
    );
  };

  const saved = (await records.read()) ?? '';
  const before = (saved.startsWith('{') ? JSON.parse(saved) : {}) as Records;
  const mayReload = log === 'rows' ? reset !== true : (repairable ?? reload ?? states) !== undefined;
  const recreated: Table[] = [];
  for (const table of mayReload ? copy.tables : []) {
    const id = copy.idOf(table);
    const { created = table.layout.created } = before[id] ?? {};
    if (created === table.layout.created || loaded.includes(id)) continue;
    // A table that was restored, or altered in MySQL, has kept its rows. In PostgreSQL, a write that has waited for the new table
    // may have given it some; only a copy of MySQL has no checksums to find that.
    const isSuspect = states !== undefined && tx.dialect === 'postgres';
    if (isSuspect || (await tx.query(`select 1 from ${table.scope} limit 1`)).rowCount === 0)
      recreated.push(table);
  }
  refuse(recreated, 'the table was created again in the copy');

  const [converted, converting] = [(await note.read()) ?? '{}', copy.conversions()];
  if (
    repairable === true ||
    reload !== undefined ||
    (log === 'changes' && (repairable ?? states) !== undefined)
  )
    refuse(
      copy
        .retypedSince(converted)
        .filter((table) => ![...outdated, ...(states?.whole ?? [])].includes(copy.idOf(table))),
      "a column that had another type than the source's was altered",
    );
  if (converting !== converted) await note.save(converting);

  const now = JSON.stringify(
    Object.fromEntries(copy.tables.map((table) => [copy.idOf(table), { created: table.layout.created }])),
  );
  if (now !== saved) await records.save(now);
}
