/** Finds tables and indexes that were dropped after their migrations had run. The record of migrations does not show that. */
import { QuorateError } from '@quorate/runtime';
import { type Dialect, isUndefinedTable, type MigrationSet, type SqlDatabase } from '@quorate/sql';
import { prepareSet, qualify } from '@quorate/sql/internal';
import type { Parts } from './tables.js';

const TIMEOUT_MS = 30_000;

/** Each table, once with each of its indexes. */
const CATALOG: Readonly<Record<Dialect, string>> = {
  postgres: `select t.relname::text as owner, i.relname::text as name
    from pg_class t left join pg_index x on x.indrelid = t.oid left join pg_class i on i.oid = x.indexrelid
    where t.oid in (select to_regclass(one) from unnest(string_to_array($1, ',')) one)`,
  mysql: `select distinct table_name as owner, index_name as name from information_schema.statistics
    where table_schema = database() and find_in_set(table_name, ?)`,
  sqlite: `select tbl_name as owner, name from sqlite_master where instr(?, tbl_name)`,
};

const TABLE = /\bcreate (?:unlogged )?table (?:if not exists )?(\w+)/;
const INDEX = /\bcreate (?:unique )?index (?:\/\*.*?\*\/ |if not exists )?(\w+)\s+on (\w+)/;
const INLINE_INDEX = /,\s*(?:unique )?(?:key|index) (\w+) \(/g;
const DROP = /\bdrop (?:table|index|key) (?:\/\*.*?\*\/ |if exists )?(\w+)/;

/** The cure for the findings of {@link lostObjects}. */
export const LOST_ADVICE =
  'restore them from a backup, or run the statements of quorate migrate --print that make and alter them';

/** Names the missing tables and indexes of parts whose migrations have all run. */
export async function lostObjects(db: SqlDatabase<Dialect>, parts: Parts): Promise<string[]> {
  const { dialect, quorateSchema } = db;
  const limit = { timeoutMs: TIMEOUT_MS };
  const inStatement = (name: string): string => qualify(dialect, quorateSchema, name);
  const inCatalog = (name: string): string => inStatement(name).replace(/^.*\./, '');
  const expected = parts.flatMap(([, set]) => [...tablesAfter(dialect, set)]);
  const list = expected.map(([table]) => inStatement(table)).join(',');
  const { rows } = await db.query<{ owner: unknown; name: unknown }>(CATALOG[dialect], [list], limit);
  const lost: string[] = [];
  for (const [table, indexes] of expected) {
    const found = rows
      .filter(({ owner }) => String(owner) === inCatalog(table))
      .map(({ name }) => String(name));
    if (found.length > 0) {
      const missing = [...indexes].filter(
        (name) => !found.includes(name) && !found.includes(inCatalog(name)),
      );
      lost.push(...missing.map((name) => `the index ${name}`));
      continue;
    }
    // MySQL's catalog also hides a table that the role may not read.
    const probe = db.query(`select 1 from ${inStatement(table)} where 1 = 0`, undefined, limit);
    if (await probe.then(() => false, isUndefinedTable)) lost.push(`the table ${table}`);
  }
  return lost;
}

/** Throws `SCHEMA_MISSING` if {@link lostObjects} finds any. */
export async function refuseLostObjects(db: SqlDatabase<Dialect>, parts: Parts): Promise<void> {
  const lost = await lostObjects(db, parts);
  if (lost.length > 0)
    throw new QuorateError(
      'SCHEMA_MISSING',
      `the migrations have run, but these are gone: ${lost.join(', ')}; ${LOST_ADVICE}`,
    );
}

/** The tables that one of our sets leaves, each with its named indexes. */
function tablesAfter(dialect: Dialect, set: MigrationSet): Map<string, Set<string>> {
  const tables = new Map<string, Set<string>>();
  for (const text of prepareSet(dialect, set, undefined).migrations.flatMap(({ statements }) => statements)) {
    const statement = text.replaceAll(/--.*/g, '');
    const [, dropped = ''] = DROP.exec(statement) ?? [];
    for (const names of [tables, ...tables.values()]) names.delete(dropped);
    const [, table] = TABLE.exec(statement) ?? [];
    const inline = dialect === 'mysql' ? [...statement.matchAll(INLINE_INDEX)] : [];
    if (table !== undefined) tables.set(table, new Set(inline.map(([, name = '']) => name)));
    const [, index = '', owner = ''] = INDEX.exec(statement) ?? [];
    tables.get(owner)?.add(index);
  }
  return tables;
}
