/** The tables of a publication, and changes of them that the log does not show. */
import { createHash } from 'node:crypto';
import { quoteIdentifier } from '@quorate/sql';
import { parentsFirst } from '../core/parents-first.js';
import type { PgTable } from '../core/pgoutput.js';
import { PgChangesError, type PgChangesOptions, type PgPublishedTable } from './pg-changes-contract.js';
import { literal, type ReplicationSession } from './pg-replication-session.js';

interface CatalogColumn {
  readonly name: string;
  readonly typeOid: number;
  readonly key: boolean;
  /** Its number and the modifier of its type. */
  readonly definition: string;
  /** A hash of the labels of the enums in its type, if there are any. */
  readonly labels: string | null;
  /** The transaction that last altered it. */
  readonly alteredBy: string;
  /** Whether adding it gave values to the rows that were there. */
  readonly filled: boolean;
}

interface CatalogPartition {
  readonly oid: string;
  /** Its file, and the transaction that attached it. */
  readonly state: string;
  /** Whether the log has all of its rows: it began as an empty partition, and still has its first file. */
  readonly isLogged: boolean;
}

interface CatalogTable extends PgPublishedTable {
  readonly oid: string;
  readonly columns: readonly CatalogColumn[];
  readonly partitioned: boolean;
  readonly filter: string | null;
  readonly parents: readonly string[];
  /** The files that hold its rows, or those of its partitions. */
  readonly files: readonly string[];
  /** At all levels, in the order of their object ids. */
  readonly partitions: readonly CatalogPartition[];
  readonly defersKey: boolean;
}

/** Of column `a`, through arrays, domains, composite types and ranges. Types below 16384 are built in. */
const LABELS = `case when a.atttypid >= 16384 then (
  with recursive part (id) as (
    select a.atttypid union select unnest(array[y.typelem, y.typbasetype]
      || array(select atttypid from pg_attribute where attrelid = y.typrelid and attnum > 0)
      || array(select rngsubtype from pg_range r where y.oid::text in (rngtypid::text, to_jsonb(r) ->> 'rngmultitypid')))
    from part join pg_type y on y.oid = part.id)
  select encode(sha256(textsend(json_agg(enumlabel order by oid)::text)), 'hex')
  from pg_enum where enumtypid = any(array(select id from part))) end`;

/** Of table `c`. `pg_partition_tree` would wait for locks, and see beyond the snapshot. */
const FILES = `case when c.relkind <> 'p' then array[c.relfilenode::text] else array(
  with recursive tree (id) as (select c.oid union select inhrelid from tree join pg_inherits on inhparent = id)
  select relfilenode::text from pg_class where oid = any(array(select id from tree)) order by oid) end`;

/**
 * Of table `c`. ATTACH rewrites the catalog's rows of all columns but the system's, so one that is as old as those shows a table
 * that was created as a partition. The size takes a lock, and is asked only of attached tables that may be empty.
 */
const PARTITIONS = `case when c.relkind <> 'p' then '{}' else array(
  with recursive tree (id, attached) as (select c.oid, '' union select inhrelid, i.xmin::text from tree join pg_inherits i on inhparent = id)
  select json_build_object('oid', l.oid::text, 'state', concat(l.relfilenode, ' ', attached), 'isLogged', case
    when l.relkind <> 'p' and l.relfilenode <> l.oid then false
    when exists (select from pg_attribute own join pg_attribute sys on sys.attrelid = l.oid and sys.attnum = -1
      where own.attrelid = l.oid and own.attnum > 0 and own.xmin = sys.xmin and own.cmin = sys.cmin) then true
    when l.relkind = 'r' and l.relpages = 0 then pg_relation_size(l.oid) = 0 else false end)
  from tree join pg_class l on l.oid = id where id <> c.oid order by l.oid) end`;

/** `attnames` and `rowfilter` exist from PostgreSQL 15 on, and stored generated columns can be published from 18 on. */
const catalog = (publication: string): string => `
  select (select json_agg(json_build_object(
    'oid', c.oid::text, 'schema', t.schemaname, 'name', t.tablename, 'visible', pg_table_is_visible(c.oid),
    'partitioned', c.relkind = 'p', 'filter', to_jsonb(t) ->> 'rowfilter',
    'unpublished', array_remove(array[case when not p.pubinsert then 'insert' end, case when not p.pubupdate then 'update' end,
      case when not p.pubdelete then 'delete' end, case when not p.pubtruncate then 'truncate' end], null),
    'root', (select json_build_object('schema', rn.nspname, 'name', r.relname) from pg_class r
      join pg_namespace rn on rn.oid = r.relnamespace where c.relispartition and r.oid = pg_partition_root(c.oid)),
    'parents', array(select confrelid::text from pg_constraint where conrelid = c.oid and contype = 'f'),
    'files', ${FILES}, 'partitions', ${PARTITIONS},
    'defersKey', exists (select from pg_constraint where conrelid = c.oid and contype = 'p' and condeferrable),
    'generated', array(select attname from pg_attribute where attrelid = c.oid and attgenerated <> '' and not attisdropped order by attnum),
    'primaryKey', array(select a.attname from pg_constraint k, unnest(k.conkey) with ordinality as u (number, place), pg_attribute a
      where k.conrelid = c.oid and k.contype = 'p' and a.attrelid = c.oid and a.attnum = u.number order by u.place),
    'columns', array(select json_build_object('name', a.attname, 'typeOid', a.atttypid::int8,
        'definition', concat(a.attnum, ' ', a.atttypmod), 'labels', ${LABELS}, 'alteredBy', a.xmin::text,
        'filled', a.atthasdef or a.atthasmissing or a.attnotnull or (select typtype = 'd' from pg_type where oid = a.atttypid),
        'key', c.relreplident = 'f' or exists (select from pg_index i where i.indrelid = c.oid
          and a.attnum = any((i.indkey::int2[])[:i.indnkeyatts - 1]) and (i.indisreplident or (c.relreplident = 'd' and i.indisprimary))))
      from pg_attribute a where a.attrelid = c.oid and a.attnum > 0 and not a.attisdropped
        and coalesce(to_jsonb(t) -> 'attnames' ? a.attname::text, true)
        and (a.attgenerated = '' or (a.attgenerated = 's' and current_setting('server_version_num')::int >= 180000))
      order by a.attnum)
  ) order by t.schemaname, t.tablename)
  from pg_publication_tables t join pg_namespace n on n.nspname = t.schemaname
    join pg_class c on c.relnamespace = n.oid and c.relname = t.tablename where t.pubname = p.pubname) as tables
  from pg_publication p where p.pubname = ${literal(publication)}`;

const nameOf = ({ schema, name }: PgTable): string => `${schema}\0${name}`;

const hashOf = (value: unknown, digits: number): string =>
  createHash('sha256').update(JSON.stringify(value)).digest('hex').slice(0, digits);

/**
 * Two hashes that both change when `alter table` computes new values for the rows. TRUNCATE, VACUUM FULL and CLUSTER change only
 * the first; a new default, a constraint or a grant only the second.
 */
const rewriteMarks = ({ files, columns }: CatalogTable): readonly string[] => [
  hashOf(files, 8),
  hashOf(
    columns.map(({ alteredBy }) => alteredBy),
    8,
  ),
];

/** The number of partitions, and a hash of them. */
const partitionMarks = (partitions: readonly CatalogPartition[]): readonly string[] => [
  String(partitions.length),
  hashOf(
    partitions.map(({ oid, state }) => [oid, state]),
    8,
  ),
];

/**
 * Whether the partitions that had some marks are as they were, and the log has the rows of all later ones. It has none for a
 * partition that is attached, detached, dropped or truncated alone. VACUUM FULL looks like the last.
 */
function keepsPartitions({ partitions }: CatalogTable, [count = '0', hash]: readonly string[]): boolean {
  const [, now] = partitionMarks(partitions.slice(0, Number(count)));
  return (hash ?? now) === now && partitions.slice(Number(count)).every(({ isLogged }) => isLogged);
}

/** The error for a publication that does not exist. */
export function missingPublication(publication: string): PgChangesError {
  return new PgChangesError(
    'PUBLICATION_MISSING',
    `there is no publication ${publication}: run \`create publication ${quoteIdentifier('postgres', publication)} ` +
      'for table …` with the tables to read',
  );
}

/** The tables that are read, as the catalog has them at one moment. */
export class Publication {
  readonly #tables: ReadonlyMap<string, CatalogTable>;
  /** Published tables that the consumer did not pick. */
  readonly #ignored: ReadonlySet<string>;
  readonly #deferring: readonly PgTable[];
  /** A fingerprint: a hash, the number of columns of each table, and after semicolons the marks of each table. */
  readonly shape: string;

  private constructor(all: readonly CatalogTable[], picked: readonly PgPublishedTable[]) {
    const names = new Set(picked.map(nameOf));
    const tables = all.filter((table) => names.has(nameOf(table)));
    this.#tables = new Map(tables.map((table) => [nameOf(table), table]));
    this.#ignored = new Set(all.map(nameOf).filter((name) => !names.has(name)));
    this.#deferring = tables.filter(({ defersKey }) => defersKey);
    this.shape = [
      this.#shapeWith(tables.map(({ columns }) => columns.length)),
      ...tables.map((table) =>
        [...rewriteMarks(table), ...(table.partitioned ? partitionMarks(table.partitions) : [])].join(),
      ),
    ].join(';');
  }

  static async read(
    session: ReplicationSession,
    { publication, tables: pick }: Pick<PgChangesOptions, 'publication' | 'tables'>,
  ): Promise<Publication> {
    const [found] = await session.query(catalog(publication));
    if (found === undefined) throw missingPublication(publication);
    const tables = JSON.parse(found['tables'] ?? '[]') as CatalogTable[];
    const all = tables.map((table) => ({ ...table, root: table.root ?? undefined }));
    return new Publication(all, pick?.(all) ?? all);
  }

  /**
   * Whether a copy of that shape only lacks columns that were added without values. `written` are partitions that the stream
   * has met, which may have come and gone between two checks.
   */
  continues(shape: string, written: readonly string[]): boolean {
    const [layout = '', ...rest] = shape.split(';');
    const marks = rest.map((text) => text.split(','));
    const widths = layout.split(',').slice(1).map(Number);
    const tables = [...this.#tables.values()];
    const added = tables.flatMap(({ columns }, index) => columns.slice(widths[index]));
    const isRewritten = tables.some((table, index) =>
      marks[index]?.slice(0, 2).every((mark, place) => mark !== rewriteMarks(table)[place]),
    );
    const present = new Set(
      tables.flatMap(({ oid, partitions }) => [oid, ...partitions.map((one) => one.oid)]),
    );
    const hasPartitions =
      written.every((oid) => present.has(oid)) &&
      tables.every((table, index) => keepsPartitions(table, marks[index]?.slice(2) ?? []));
    // A label that is new here may have had another name in the log, so new labels count like renamed ones.
    const hasValues = added.some(({ filled, labels }) => filled || labels !== null);
    return this.#shapeWith(widths) === layout && !hasValues && !isRewritten && hasPartitions;
  }

  /** Whether the stream describes a table as the catalog did. */
  knows(table: PgTable): boolean {
    const known = this.#tables.get(nameOf(table));
    if (known === undefined) return this.#ignored.has(nameOf(table));
    const list = ({ columns }: PgTable): string =>
      JSON.stringify(columns.map(({ name, typeOid }) => [name, typeOid]));
    return list(known) === list(table);
  }

  isPartitioned(table: PgTable): boolean {
    return this.#tables.get(nameOf(table))?.partitioned === true;
  }

  /** Whether the primary key of a table is deferrable. */
  defersKey({ schema, name }: PgTable): boolean {
    return this.#deferring.some((table) => table.name === name && table.schema === schema);
  }

  /** The primary key of a table that is read; undefined for other tables. */
  primaryKeyOf(table: PgTable): readonly string[] | undefined {
    return this.#tables.get(nameOf(table))?.primaryKey;
  }

  /** Each table with the query that reads it as the publication has it, in an order that foreign keys accept. */
  queries(): { readonly table: PgTable; readonly query: string }[] {
    const tables = parentsFirst([...this.#tables.values()], (child, { oid }) => child.parents.includes(oid));
    return tables.map(({ schema, name, primaryKey, partitioned, filter, columns: all }) => {
      const columns = all.map((column) => ({ name: column.name, typeOid: column.typeOid, key: column.key }));
      const list = columns.map((column) => quoteIdentifier('postgres', column.name)).join(', ');
      const from = `${partitioned ? '' : 'only '}${quoteIdentifier('postgres', schema, name)}`;
      const query = `select ${list} from ${from}${filter === null ? '' : ` where ${filter}`}`;
      return { table: { schema, name, columns, primaryKey }, query };
    });
  }

  #shapeWith(widths: readonly number[]): string {
    const described = [...this.#tables.values()].map((table, index) => [
      [table.oid, table.schema, table.name, table.filter, table.primaryKey, table.unpublished],
      table.columns
        .slice(0, widths[index])
        .map(({ name, typeOid, definition, labels }) => [name, typeOid, definition + (labels ?? '')]),
    ]);
    return [hashOf(described, 16), ...widths].join();
  }
}
