/** Connects the tables of a catalog by the foreign keys that change rows. Pure. */
import type { DeclaredKey } from '../binlog/definitions.js';
import type { RowLayout, TableName } from '../binlog/entries.js';
import type { SourceTable } from '../contract.js';
import { type Catalog, isActing, type SourceColumn, type TableDefinition } from './catalog.js';

/** A table whose rows in the log matter. */
export interface WatchedTable extends TableDefinition {
  readonly isFollowed: boolean;
  /** The keys through which its changes reach other tables. */
  readonly toChildren: Link[];
  /** The keys through which the changes of other tables reach it. */
  readonly toParents: Link[];
  /** The columns that are read from the log: first the key of a followed table, then the columns of links. */
  readonly read: SourceColumn[];
  layout: RowLayout;
}

/** A foreign key with an action. The log does not show the rows that the action changes. */
export interface Link extends Pick<DeclaredKey, 'onDelete' | 'onUpdate'> {
  readonly parent: WatchedTable;
  readonly child: WatchedTable;
  readonly parentColumns: readonly SourceColumn[];
  readonly columns: readonly SourceColumn[];
  /** The links of `child` that its action can set off. */
  next: readonly Link[];
  /** False if SQL could miss a row that the action has changed. */
  isSearchable: boolean;
}

/** The tables of one session. */
export interface TableGraph {
  /** The followed tables. Those in or below a cycle of foreign keys are `cyclic`; the others are `ordered`, parents first. */
  readonly ordered: readonly WatchedTable[];
  readonly cyclic: readonly WatchedTable[];
  readonly followed: readonly WatchedTable[];
  /** The followed tables, as a target checks them. */
  readonly described: readonly SourceTable[];
  readonly find: (name: TableName) => WatchedTable | undefined;
  /** Whether a migration of these tables and databases concerns the copy. */
  readonly concerns: (tables: readonly TableName[], schemas: readonly string[]) => boolean;
  /** The watched tables among those. */
  readonly among: (tables: readonly TableName[], schemas: readonly string[]) => WatchedTable[];
}

const overlap = (a: readonly SourceColumn[], b: readonly SourceColumn[]): boolean =>
  a.some((one) => b.includes(one));

/** Columns of one family compare in SQL as they do in a foreign key. */
const familyOf = ({ type }: SourceColumn): string =>
  type.replace(/^(?:var)?char\(\d+\)/, 'char').replace(/^(\w*int|varbinary)\(\d+\)| zerofill/g, '$1');

/** Builds the graph. With `hasTypes`, the target judges the values by their types. */
export function graphOf({ followed: wanted, watched, idOf }: Catalog, hasTypes = false): TableGraph {
  const tables = new Map<string, WatchedTable>();
  for (const [id, table] of watched) {
    if (table === undefined) continue;
    const isFollowed = wanted.includes(table);
    const layout = { columns: [], columnCount: table.columns.length, hiddenColumns: table.hiddenColumns };
    tables.set(id, {
      ...table,
      isFollowed,
      toChildren: [],
      toParents: [],
      read: isFollowed ? [...table.key] : [],
      layout,
    });
  }
  const find = (name: TableName): WatchedTable | undefined => tables.get(idOf(name));
  for (const child of tables.values())
    for (const key of child.foreignKeys.filter(isActing)) {
      const parent = find(key.parent);
      if (parent !== undefined) connect(parent, child, key);
    }
  for (const table of tables.values()) complete(table);

  const followed = [...tables.values()].filter(({ isFollowed }) => isFollowed);
  const isIn = (id: string, names: readonly TableName[], schemas: readonly string[]): boolean =>
    names.some((name) => idOf(name) === id) ||
    schemas.some((schema) => id.startsWith(idOf({ schema, name: '' })));
  return {
    followed,
    ...inLoadOrder(followed, find),
    described: followed.map(hasTypes ? describeTypes : describe),
    find,
    concerns: (names, schemas) => watched.keys().some((id) => isIn(id, names, schemas)),
    among: (names, schemas) =>
      [...tables].flatMap(([id, table]) => (isIn(id, names, schemas) ? [table] : [])),
  };
}

function connect(parent: WatchedTable, child: WatchedTable, key: DeclaredKey): void {
  const named = ({ columns }: WatchedTable, names: readonly string[]): SourceColumn[] =>
    names.flatMap((name) => columns.filter((column) => column.name.toLowerCase() === name.toLowerCase()));
  const [parentColumns, columns] = [named(parent, key.parentColumns), named(child, key.columns)];
  const isSearchable =
    [parentColumns, columns].every(({ length }) => length === key.columns.length) &&
    parentColumns.map(familyOf).join() === columns.map(familyOf).join() &&
    parentColumns.every(({ logged }) => logged !== undefined);
  const { onDelete, onUpdate } = key;
  const link = { parent, child, parentColumns, columns, onDelete, onUpdate, next: [], isSearchable };
  parent.toChildren.push(link);
  child.toParents.push(link);
}

/** Works out what follows from all links of a table. */
function complete(table: WatchedTable): void {
  const { toParents, toChildren, read, key } = table;
  for (const link of toParents) {
    const sharing = toParents.filter((other) => other !== link && overlap(other.columns, link.columns));
    const changesColumns = link.onDelete === 'set null' || link.onUpdate !== 'none';
    // A change of a shared column gives the row another parent, whose action may then reach it.
    link.next = toChildren.filter(
      ({ onDelete, onUpdate, parentColumns }) =>
        (link.onDelete === 'cascade' && onDelete !== 'none') ||
        (changesColumns &&
          (sharing.length > 0 || (onUpdate !== 'none' && overlap(parentColumns, link.columns)))),
    );
    // A row could get a new key through this link, and then lose the value by which it is found.
    const isNulled = sharing.some(
      ({ onDelete, onUpdate }) => onDelete === 'set null' || onUpdate === 'set null',
    );
    if (link.onUpdate === 'cascade' && overlap(link.columns, key) && isNulled) link.isSearchable = false;
  }
  const linked = [
    ...toChildren.flatMap(({ parentColumns }) => parentColumns),
    ...(toChildren.length > 0 ? toParents.flatMap(({ columns }) => columns) : []),
  ];
  for (const column of linked) if (column.logged !== undefined && !read.includes(column)) read.push(column);
  table.layout = { ...table.layout, columns: read.flatMap(({ logged }) => logged ?? []) };
}

function inLoadOrder(
  followed: readonly WatchedTable[],
  find: TableGraph['find'],
): Pick<TableGraph, 'ordered' | 'cyclic'> {
  const ordered = new Set<WatchedTable>();
  const isReady = ({ foreignKeys }: WatchedTable): boolean =>
    foreignKeys
      .map(({ parent }) => find(parent))
      .every((parent) => parent?.isFollowed !== true || ordered.has(parent));
  for (let size = -1; size < ordered.size;) {
    ({ size } = ordered);
    for (const table of followed) if (isReady(table)) ordered.add(table);
  }
  return { ordered: [...ordered], cyclic: followed.filter((table) => !ordered.has(table)) };
}

/** A table as a target checks it. Its copy is in the target's default schema. */
export function describe({ name, key, columns }: TableDefinition): SourceTable {
  const namesOf = (some: readonly SourceColumn[]): string[] => some.map((column) => column.name);
  const generated = namesOf(columns.filter((column) => column.generated));
  return {
    id: name,
    schema: 'public',
    name,
    key: namesOf(key),
    columns: namesOf(columns),
    ...(generated.length > 0 && { generated }),
  };
}

/** The same with its types. */
export function describeTypes(table: TableDefinition): SourceTable {
  return { ...describe(table), dialect: 'mysql', types: table.columns.map(({ type }) => type) };
}

/** Some links, and all that they can set off. */
export function reachedBy(links: Iterable<Link>): Set<Link> {
  const reached = new Set(links);
  for (const link of reached) for (const next of link.next) reached.add(next);
  return reached;
}
