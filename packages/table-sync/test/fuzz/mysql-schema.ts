// Draws the tables for `npm run fuzz -- mysql-copies`, and spells their definitions and dumps for each server. Pure.
//
// The tables come in groups. No foreign key leaves a group, so each group has a writer of its own that knows all its states.
// In every table, `n` names a row for the writer, and `v` counts updates.
import { seededRandom } from '@quorate/runtime';
import type { Server } from './everyday-types.js';
import { BODY_TYPES, INTEGER, KEY_TYPES, UNREADABLE_TYPES, type ValueType } from './mysql-types.js';

export class Dice {
  readonly #next: () => number;

  /** The streams of a seed are independent of each other. */
  constructor(seed: number, stream: number) {
    this.#next = seededRandom(seed + stream * 2 ** 32);
  }

  below(count: number): number {
    return Math.floor(this.#next() * count);
  }

  chance(share: number): boolean {
    return this.#next() < share;
  }

  pick<const T>(choices: readonly T[]): T {
    return choices[this.below(choices.length)] as T;
  }

  shuffled<T>(items: readonly T[]): T[] {
    const rest = [...items];
    return items.flatMap(() => rest.splice(this.below(rest.length), 1));
  }
}

export interface Column {
  readonly name: string;
  readonly type: ValueType;
  /** It refuses nulls, also outside a key. */
  readonly isRequired?: boolean;
}

export interface Reference {
  /** Each column of the child, with the parent's. */
  readonly pairs: readonly (readonly [child: Column, parent: Column])[];
  readonly parent: Table;
  readonly actions: string;
  /** Its columns are a part of the child's key. */
  readonly isInKey: boolean;
  readonly isToUnique: boolean;
  readonly isInCopy: boolean;
  /** The name of the source's constraint, while there is one. Migrations change it. */
  constraint: string | undefined;
}

export interface Table {
  readonly name: string;
  readonly database: string;
  readonly isFollowed: boolean;
  readonly key: Column[];
  /** The sides on which `key` is only the first unique key, which MySQL uses in place of a primary one. A copy in MySQL always has a primary key. */
  lacksPrimaryKey?: 'source' | 'both';
  readonly unique: Column | undefined;
  /** All but {@link EXTRA}. */
  columns: Column[];
  readonly references: Reference[];
}

export interface Group {
  readonly name: string;
  /** Parents first, apart from cycles. */
  readonly tables: readonly Table[];
  /** A table whose only row every transaction updates. Without one, a transaction may touch no followed table. */
  readonly version: Table | undefined;
}

/** The constraints of the copy. Its foreign keys have the source's actions, or none. */
export interface CopyRules {
  readonly foreignKeys: 'none' | 'same' | 'plain';
  readonly hasUniques: boolean;
  /** In MySQL, each table has a column of its own whose default is a date of zeros. */
  readonly hasZeroDefaults?: boolean;
}

export type Row = Readonly<Record<string, string | null>>;
export type Rows = ReadonlyMap<Table, readonly Row[]>;

export const [SOURCE, ELSEWHERE] = ['shop', 'elsewhere'];
/** The column that migrations add and drop. */
export const EXTRA: Column = { name: 'x', type: INTEGER };
const N: Column = { name: 'n', type: INTEGER };
const V: Column = { name: 'v', type: INTEGER };
const MOST_KEY_COLUMNS = 4;

export const range = (count: number): number[] => Array.from({ length: count }, (_, n) => n);
export const tablesOf = ({ tables, version }: Group): Table[] => [...tables, ...(version ? [version] : [])];
export const isRequired = ({ key }: Table, column: Column): boolean =>
  column.isRequired ?? key.includes(column);
export const namesOf = (columns: readonly Column[]): string => columns.map(({ name }) => name).join(', ');

export function drawGroup(dice: Dice, name: string, rules: CopyRules): Group {
  const keyType = () =>
    dice.pick(dice.chance(0.25) ? KEY_TYPES.filter((type) => type.hasSpellings === true) : KEY_TYPES);

  function refer(child: Table, parent: Table, wantsKey: boolean): void {
    const isToUnique = parent.unique !== undefined && dice.chance(0.3);
    const to = isToUnique ? [parent.unique] : parent.key;
    const fitsKey = to.every((column) => isRequired(parent, column) && column.type.isUnreadable !== true);
    const isInKey = wantsKey && fitsKey && child.key.length + to.length < MOST_KEY_COLUMNS;
    const place = child.references.length;
    // Foreign keys may share columns, as they share a tenant's id. PostgreSQL would need both parents to spell it alike.
    const mayShare = !isInKey && !isToUnique && parent !== child && dice.chance(0.6);
    const sharable = child.columns.filter(
      (column) =>
        mayShare &&
        column.name.startsWith('r') &&
        (rules.foreignKeys === 'none' || column.type.hasSpellings !== true),
    );
    const pairs = to.map((column, n) => {
      const at = sharable.findIndex(({ type }) => type === column.type);
      const [own = { name: `r${place}${n}`, type: column.type }] = at < 0 ? [] : sharable.splice(at, 1);
      return [own, column] as const;
    });
    const takesNulls = !isInKey && pairs.every(([column]) => !child.key.includes(column));
    const action = () =>
      dice.chance(0.1) ? 'restrict' : takesNulls && dice.chance(0.4) ? 'set null' : 'cascade';
    const isDeclared = dice.chance(0.9);
    child.references.push({
      pairs,
      parent,
      actions: `on delete ${action()} on update ${action()}`,
      isInKey,
      isToUnique,
      isInCopy:
        rules.foreignKeys !== 'none' && isDeclared && !isToUnique && child.isFollowed && parent.isFollowed,
      constraint: isDeclared ? `${name}_f${tables.indexOf(child)}${place}` : undefined,
    });
    child.columns = [...new Set([...child.columns, ...pairs.map(([column]) => column)])];
    if (isInKey) child.key.push(...pairs.map(([column]) => column));
  }

  const tables: Table[] = [];
  const count = 2 + dice.below(4);
  for (const index of range(count)) {
    const isFollowed = index === count - 1 || dice.chance(0.8);
    const unique = dice.chance(0.5)
      ? {
          name: 'u',
          type: dice.chance(0.1) ? dice.pick(UNREADABLE_TYPES) : keyType(),
          isRequired: dice.chance(0.4),
        }
      : undefined;
    const table: Table = {
      name: `${name}_t${index}${dice.chance(0.1) ? ' (é`, x)' : ''}`,
      database: !isFollowed && dice.chance(0.3) ? ELSEWHERE : SOURCE,
      isFollowed,
      key: [],
      unique,
      columns: [N, V, { name: 'body', type: dice.pick(BODY_TYPES) }, ...(unique ? [unique] : [])],
      references: [],
    };
    const earlier = [...tables];
    tables.push(table);
    if (index > 0) refer(table, dice.pick(dice.chance(0.7) ? earlier.slice(-1) : earlier), dice.chance(0.55));
    if (index > 0 && dice.chance(0.4)) refer(table, dice.pick(earlier), dice.chance(0.3));
    const own = range(dice.pick(table.key.length === 0 ? [1, 1, 1, 2] : [0, 1, 1, 1])).map((n) => ({
      name: `k${n}`,
      type: keyType(),
    }));
    table.key.splice(dice.pick([0, table.key.length]), 0, ...own);
    table.columns.push(...own);
  }
  for (const [index, table] of tables.entries()) {
    if (dice.chance(0.15)) refer(table, table, false);
    if (index < count - 1 && dice.chance(0.1)) refer(table, dice.pick(tables.slice(index + 1)), false);
    table.columns = dice.shuffled(table.columns);
  }
  const version: Table = {
    name: `${name}_version`,
    database: SOURCE,
    isFollowed: true,
    key: [N],
    unique: undefined,
    columns: [N, V],
    references: [],
  };
  return { name, tables, version: dice.chance(0.5) ? version : undefined };
}

/** A table's name in the source, or in a copy on that server. */
export function pathOf({ name, database }: Pick<Table, 'name' | 'database'>, copy?: Server): string {
  const plain = /^\w+$/.test(name);
  const quoted = plain ? name : copy === 'postgres' ? `"${name}"` : `\`${name.replaceAll('`', '``')}\``;
  return database === SOURCE ? quoted : `${database}.${quoted}`;
}

/** The server that a definition is for. */
export type Flavour = Server | 'mariadb';

export function columnSql(table: Table, column: Column, flavour: Flavour): string {
  const type = column.type[flavour] ?? column.type.mysql;
  return `${column.name} ${type} ${isRequired(table, column) ? 'not null' : 'null'}`;
}

function foreignKeySql({ pairs }: Reference, parent: string): string {
  const [from, to] = [pairs.map(([column]) => column), pairs.map(([, column]) => column)];
  return `foreign key (${namesOf(from)}) references ${parent} (${namesOf(to)})`;
}

export function constraintSql(reference: Reference, parent = reference.parent): string {
  const path = `${parent.database === SOURCE ? `${SOURCE}.` : ''}${pathOf(parent)}`;
  return `constraint ${reference.constraint} ${foreignKeySql(reference, path)} ${reference.actions}`;
}

function partsOf(table: Table, flavour: Flavour, hasUnique: boolean, isPrimary: boolean): string[] {
  return [
    ...table.columns.map((column) => columnSql(table, column, flavour)),
    `${isPrimary ? 'primary key' : 'unique'} (${namesOf(table.key)})`,
    ...(hasUnique && table.unique ? [`unique (${table.unique.name})`] : []),
  ];
}

/** Creates a table of the source, or its `successor`. Its parents need not exist if `foreign_key_checks` is off. */
export function sourceTableSql(table: Table, flavour: Flavour, successor = table): string {
  const constraints = table.references
    .filter(({ constraint }) => constraint !== undefined)
    .map((reference) => constraintSql(reference, reference.parent === table ? successor : reference.parent));
  return `create table ${pathOf(successor)} (${[...partsOf(successor, flavour, true, table.lacksPrimaryKey === undefined), ...constraints].join(', ')})`;
}

export function copySchemaSql(tables: readonly Table[], flavour: Flavour, rules: CopyRules): string[] {
  const path = (table: Table) => pathOf(table, flavour === 'postgres' ? flavour : 'mysql');
  const keysOf = (table: Table) =>
    table.references
      .filter(({ isInCopy }) => isInCopy)
      .map(
        (key) => `${foreignKeySql(key, path(key.parent))} ${rules.foreignKeys === 'same' ? key.actions : ''}`,
      );
  const own =
    rules.hasZeroDefaults === true && flavour !== 'postgres'
      ? [`own date not null default '0000-00-00'`]
      : [];
  const create = (table: Table, keys: string[]) =>
    `create table ${path(table)} (${[...partsOf(table, flavour, rules.hasUniques, table.lacksPrimaryKey !== 'both' || flavour !== 'postgres'), ...own, ...keys].join(', ')})`;
  if (flavour === 'postgres')
    return [
      ...tables.map((table) => create(table, [])),
      ...tables.flatMap((table) => keysOf(table).map((key) => `alter table ${path(table)} add ${key}`)),
    ];
  return [
    `set foreign_key_checks = 0, sql_mode = 'STRICT_ALL_TABLES'`,
    ...tables.map((table) => create(table, keysOf(table))),
  ];
}

/** Reads some tables in one statement, and so in one snapshot. Those in `extended` have {@link EXTRA}. */
export async function dump(
  query: (text: string) => Promise<Record<string, unknown>[]>,
  server: Server,
  tables: readonly Table[],
  extended: ReadonlySet<Table>,
): Promise<Rows> {
  const columns = tables.map((table) => [...table.columns, ...(extended.has(table) ? [EXTRA] : [])]);
  const textSql = ({ name, type }: Column) => {
    const value = (type.text?.[server] ?? '#').replace('#', name);
    return `coalesce(${server === 'postgres' ? `(${value})::text` : `convert(${value} using utf8mb4)`}, '~')`;
  };
  const selects = tables.map(
    (table, index) =>
      `select concat_ws('|', '${index}', ${columns[index]?.map(textSql).join(', ')}) as line from ${pathOf(table, server)}`,
  );
  const lines = (await query(selects.join(' union all '))).map(({ line }) => String(line).split('|'));
  return new Map(
    tables.map((table, index) => {
      const rowOf = ([, ...values]: string[]): Row =>
        Object.fromEntries(
          (columns[index] ?? []).map(({ name }, n) => [name, values[n] === '~' ? null : (values[n] ?? null)]),
        );
      const rows = lines.filter(([first]) => first === String(index)).map(rowOf);
      return [table, rows.sort((a, b) => Number(a['n']) - Number(b['n']))];
    }),
  );
}
