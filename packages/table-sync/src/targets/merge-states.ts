/**
 * Merges a staged round. Each statement begins at the staged rows, so only a whole table costs by its size.
 *
 * First the deleted keys are narrowed to the rows that go. Then the round is refused if a row that stays would refer to one of them.
 * After that no action of a foreign key can reach a followed row that stays, and `mergeLoad` writes.
 */
import { describeValue } from '@quorate/runtime/internal';
import type { SqlConnection, SqlTransaction } from '@quorate/sql';
import { OutboxError } from '../errors.js';
import { comparableSql } from '../tables/columns.js';
import type { CatalogKey } from '../tables/foreign-key-catalog.js';
import { verb } from '../tables/statements.js';
import { tablePath } from '../tables/table-layout.js';
import { keyOf } from '../tables/table-rows.js';
import type { Table } from '../tables/table.js';
import { createInMysql } from '../tables/temporary-tables.js';
import { type CopyForeignKeys, coversKey, type InnerKey, refers, staysInKey } from './copy-foreign-keys.js';
import { spelledColumns } from './key-spelling.js';
import { differ, type LoadedTable, sameKey } from './loaded-table.js';
import { mergeLoad } from './merge-load.js';

/** A table of a round. Its `deletions` are still the keys that the source sent; for a whole table, those that the source lacks. */
export interface RoundTable extends LoadedTable {
  readonly isWhole: boolean;
}

const ORPHAN_CURE =
  'The parent is missing in the source, or was quarantined. Delete or repair the rows that refer to it, in the source if they come from ' +
  'there, or drop the key in the copy';

/** The error for a round that a foreign key of the copy does not accept. */
export function orphanError(what: string, cause?: unknown): OutboxError {
  return new OutboxError('FOREIGN_KEY_CONFLICT', `${what}. ${ORPHAN_CURE}`, { cause });
}

const keyTexts = ({ key }: Table, alias: string): string =>
  key
    .map(
      (column, at) => `${comparableSql({ ...column, quoted: `${alias}.${column.quoted}` })} as sync_k${at}`,
    )
    .join(', ');
const columnsOf = (alias: string, columns: readonly string[]): string =>
  columns.map((column) => `${alias}.${column}`).join(', ');
const keyColumnsOf = (alias: string, { key }: Table): string =>
  columnsOf(
    alias,
    key.map(({ quoted }) => quoted),
  );

/** Merges tables that are ordered parents first. `all` are all tables of the copy. */
export async function mergeStates(
  tx: SqlTransaction,
  round: readonly RoundTable[],
  all: readonly Table[],
  keys: CopyForeignKeys,
): Promise<void> {
  const isPostgres = tx.dialect === 'postgres';
  for (const one of round) await narrow(tx, one);
  const stagedOf = (table: Table): RoundTable | undefined => round.find((one) => one.table === table);
  for (const parent of round)
    for (const key of keys.innerTo(parent.table)) {
      // PostgreSQL checks the keys without actions itself.
      if (coversKey(key) && (!isPostgres || key.onDelete !== 'refuse'))
        await checkDeletions(tx, key, parent, stagedOf(key.child.table));
      if (isPostgres && key.onUpdate !== 'refuse')
        await checkRespelling(tx, key, parent, stagedOf(key.child.table));
    }
  if (isPostgres) {
    await mergeLoad(tx, round, all, keys);
    return;
  }
  // MySQL would check keys row by row, so it writes without checks, and they are made here.
  const formerValues: [CatalogKey, string][] = [];
  for (const parent of round) {
    const { table } = parent;
    const inner = keys.innerTo(table).filter((key) => !coversKey(key) || !staysInKey(key));
    for (const key of inner)
      formerValues.push([
        key,
        await keepFormerValues(tx, key, parent, `former values ${formerValues.length}`),
      ]);
    await respell(tx, parent);
  }
  await mergeLoad(tx, round, all, keys);
  for (const { table, scratch } of round)
    for (const key of keys.of(table))
      await checkParents(
        tx,
        key,
        table,
        `${scratch.path} as s straight_join ${table.path} as c on ${sameKey(table, 'c')}`,
      );
  for (const [key, path] of formerValues) {
    const from = `${path} as s straight_join ${key.child.path} as c on ${refers(key, 'c', 's')}`;
    if (key.child.table !== undefined) await checkParents(tx, key, key.child.table, from);
    await tx.query(`drop temporary table ${path}`);
  }
}

/** The key of the first row that a statement finds. */
async function firstKey(
  tx: SqlConnection,
  table: Table,
  alias: string,
  from: string,
): Promise<string | undefined> {
  const select = `${verb(tx.dialect, 'select')} ${keyTexts(table, alias)} from ${from}`;
  // Usually there is no such row. With a bare limit, PostgreSQL would plan to find one early, and compare each row with each.
  const { rows } = await tx.query(
    tx.dialect === 'postgres'
      ? `with found as materialized (${select}) select * from found limit 1`
      : `${select} limit 1`,
  );
  return rows[0] && keyOf(table, rows[0]);
}

/** Leaves in `deletions` the rows that the table has in that spelling, and that get no new one. Refuses keys that collide. */
async function narrow(tx: SqlConnection, one: RoundTable): Promise<void> {
  const { table, scratch, deletions, isWhole } = one;
  const spelled = spelledColumns(table);
  const same = sameKey(table);
  if (deletions === undefined || isWhole) return checkCollisions(tx, one);
  const exactly = spelled.length > 0 ? `${same} and not ${differ(spelled)}` : same;
  // MariaDB would reuse the result of a subquery for another spelling.
  await tx.query(
    tx.dialect === 'postgres'
      ? `delete from ${deletions.path} as s where not exists (select from ${table.scope} as t where ${exactly})`
      : `${deletions.verb('delete')} s from ${deletions.path} as s left join ${table.path} as t on ${exactly}
         where t.${table.key[0]?.quoted ?? ''} is null`,
  );
  await checkCollisions(tx, one);
  if (spelled.length === 0) return;
  // In PostgreSQL, only the table's own columns have its collation.
  await tx.query(
    tx.dialect === 'postgres'
      ? `delete from ${deletions.path} as s using ${table.scope} as t
         where ${same} and exists (select from ${scratch.path} as s where ${same})`
      : `${deletions.verb('delete')} s from ${deletions.path} as s join ${scratch.path} as t on ${same}`,
  );
}

/** A row may get another spelling of its key only if the source no longer has the old one, and has just one new one. */
async function checkCollisions(
  tx: SqlConnection,
  { table, scratch, deletions, isWhole }: RoundTable,
): Promise<void> {
  const spelled = spelledColumns(table);
  if (spelled.length === 0) return;
  const matches = `${scratch.path} as s join ${table.scope} as t on ${sameKey(table)}`;
  const stays = deletions && `and not exists (select 1 from ${deletions.path} as s where ${sameKey(table)})`;
  let key = isWhole
    ? undefined
    : await firstKey(tx, table, 't', `${matches} where ${differ(spelled)} ${stays ?? ''}`);
  // In MySQL the temporary table has the copy's collation, and has refused a second spelling.
  if (tx.dialect === 'postgres')
    key ??= await firstKey(
      tx,
      table,
      't',
      `${matches} group by ${keyColumnsOf('t', table)} having count(*) > 1`,
    );
  if (key !== undefined)
    throw new OutboxError(
      'UNIQUE_CONFLICT',
      `${table.path} takes another key of the source for ${describeValue(key)}; give its primary key a collation that tells them apart`,
    );
}

/** Refuses a round that deletes a parent and keeps its child. */
async function checkDeletions(
  tx: SqlConnection,
  key: InnerKey,
  { table, deletions }: RoundTable,
  child: RoundTable | undefined,
): Promise<void> {
  if (deletions === undefined) return;
  const refersToDeleted = (from: string): string =>
    `${deletions.path} as p join ${from} as c on ${refers(key, 'c', 'p', table.key)}`;
  const orphan =
    (child && (await firstKey(tx, child.table, 'c', refersToDeleted(child.scratch.path)))) ??
    (await firstUnchanged(tx, key.child.table, child, refersToDeleted(key.child.table.scope)));
  if (orphan !== undefined) throw noParent(key, orphan);
}

/** Refuses a round in which PostgreSQL's action for a new spelling of a key would change a child. */
async function checkRespelling(
  tx: SqlConnection,
  key: InnerKey,
  { table, scratch }: RoundTable,
  child: RoundTable | undefined,
): Promise<void> {
  const digits = table.key.filter(({ kind, scale }) => kind === 'decimal' && scale === undefined);
  const spelled = [...spelledColumns(table), ...digits].filter(({ quoted }) =>
    key.parent.columns.includes(quoted),
  );
  if (spelled.length === 0) return;
  const spelling = (alias: string, columns: readonly string[]): string =>
    `row(${columnsOf(alias, columns)})::text collate "C"`;
  const changes =
    key.onUpdate === 'set'
      ? ''
      : `and ${spelling('c', key.child.columns)} <> ${spelling('s', key.parent.columns)}`;
  const reached = (from: string): string =>
    `${scratch.path} as s join ${table.scope} as t on ${sameKey(table)} and ${differ(spelled)} join ${from} as c on ${refers(key, 'c', 't')} ${changes}`;
  const found =
    (child && (await firstKey(tx, child.table, 'c', reached(child.scratch.path)))) ??
    (await firstUnchanged(tx, key.child.table, child, reached(key.child.table.scope)));
  if (found !== undefined)
    throw new OutboxError(
      'FOREIGN_KEY_CONFLICT',
      `foreign key ${key.name} would change row ${describeValue(found)} of ${key.child.path}, because the key of its parent has ` +
        'another spelling now. In the copy, make the key `on update no action`',
    );
}

/** The key of the first row `c` of a join that the round neither writes nor deletes. */
async function firstUnchanged(
  tx: SqlConnection,
  table: Table,
  staged: RoundTable | undefined,
  join: string,
): Promise<string | undefined> {
  if (staged === undefined) return firstKey(tx, table, 'c', join);
  if (staged.isWhole) return undefined;
  const unchanged = [staged.scratch, staged.deletions ?? []]
    .flat()
    .map(({ path }) => `not exists (select 1 from ${path} as s where ${sameKey(table, 'c')})`)
    .join(' and ');
  if (tx.dialect === 'postgres' || !table.isTree)
    return firstKey(tx, table, 'c', `${join} where ${unchanged}`);
  // MySQL cannot read a temporary table twice in one statement.
  const select = `${keyColumnsOf('c', table)} from ${join}`;
  const path = await keepInMysql(tx, 'referring rows', select);
  const found = await firstKey(tx, table, 'c', `${path} as c where ${unchanged}`);
  await tx.query(`drop temporary table ${path}`);
  return found;
}

async function keepInMysql(tx: SqlConnection, name: string, select: string): Promise<string> {
  const path = tablePath('mysql', name, undefined);
  await createInMysql(tx, path, select);
  return path;
}

/** Keeps the values that a key refers to, of the rows that the round writes or deletes. */
function keepFormerValues(
  tx: SqlConnection,
  { parent }: CatalogKey,
  { table, scratch, deletions }: RoundTable,
  name: string,
): Promise<string> {
  const selects = [scratch, deletions ?? []]
    .flat()
    .map(
      ({ path }) =>
        `${columnsOf('t', parent.columns)} from ${path} as s straight_join ${table.path} as t on ${sameKey(table)}`,
    );
  return keepInMysql(tx, name, selects.join(' union all select '));
}

/** Gives keys their new spelling. The rows that refer to them still do, because the collation takes both spellings for the same. */
async function respell(tx: SqlConnection, { table, scratch }: RoundTable): Promise<void> {
  const spelled = spelledColumns(table).filter(({ generated }) => !generated);
  if (spelled.length > 0)
    await tx.query(
      `${table.unchecked().verb('update')} ${scratch.path} as s straight_join ${table.path} as t on ${sameKey(table)}
       set ${spelled.map(({ quoted }) => `t.${quoted} = s.${quoted}`).join(', ')} where ${differ(spelled)}`,
    );
}

/** Refuses the round if one of the rows `c` of a join has no parent. */
async function checkParents(tx: SqlConnection, key: CatalogKey, table: Table, join: string): Promise<void> {
  const filled = key.child.columns.map((column) => `c.${column} is not null`).join(' and ');
  const parent = `select 1 from ${key.parent.path} as p where ${refers(key, 'c', 'p')}`;
  const orphan = await firstKey(tx, table, 'c', `${join} where ${filled} and not exists (${parent})`);
  if (orphan !== undefined) throw noParent(key, orphan);
}

function noParent({ name, child, parent }: CatalogKey, row: string): OutboxError {
  return orphanError(
    `row ${describeValue(row)} of ${child.path} would refer to a row that ${parent.path} lacks, which foreign key ${name} of the copy forbids`,
  );
}
