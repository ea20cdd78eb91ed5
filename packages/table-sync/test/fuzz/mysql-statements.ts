// Draws the writes and migrations of one group from its present rows. Pure: the same rows and dice give the same statements.
import {
  type Column,
  columnSql,
  constraintSql,
  type Dice,
  EXTRA,
  type Flavour,
  type Group,
  isRequired,
  namesOf,
  pathOf,
  range,
  type Reference,
  type Row,
  type Rows,
  sourceTableSql,
  type Table,
} from './mysql-schema.js';
import { literalOf } from './mysql-types.js';

/** The liberties that the copy's constraints leave to the source. */
export interface Liberties {
  /** A child may lack its parent. */
  readonly orphans: boolean;
  /** A child may spell its parent's key in another way. */
  readonly spellings: boolean;
}

export interface Migration {
  readonly statements: readonly string[];
  /** The table that gains {@link EXTRA}, which its copy must have first. */
  readonly widens?: Table;
}

type Values = Map<Column, string | null>;

const valueOf = (row: Row, { name }: Column) => row[name] ?? null;
const assignments = (values: Values) =>
  [...values].map(([{ name, type }, value]) => `${name} = ${literalOf(type, value)}`).join(', ');
const update = (table: Table, row: Row, values: Values) =>
  values.size === 0 ? [] : [`update ${pathOf(table)} set ${assignments(values)} where n = ${row['n']}`];
const unchecked = (...statements: string[]) => [
  'set foreign_key_checks = 0',
  ...statements,
  'set foreign_key_checks = 1',
];

export class Statements {
  /** The tables that have {@link EXTRA} at present. */
  readonly extended = new Set<Table>();
  #rows: Rows = new Map();
  #serial = 0;
  /** The row that the last write concerned. Faults need several writes to one row in short order. */
  #last: { table: Table; n: string | null | undefined } | undefined;

  constructor(
    private readonly dice: Dice,
    private readonly group: Group,
    private readonly flavour: Flavour,
    private readonly liberties: Liberties,
  ) {}

  /** Inserts up to `count` rows. */
  fill(rows: Rows, table: Table, count: number): string[] {
    this.#rows = rows;
    return this.#insert('insert ignore', table, count);
  }

  /** One write, which may take several statements. The server may refuse any of them for a constraint. */
  write(rows: Rows): string[] {
    this.#rows = rows;
    const { dice, group } = this;
    const last = this.#last;
    this.#last = undefined;
    const again = last && this.#rowsOf(last.table).find(({ n }) => n === last.n);
    if (last && again && dice.chance(0.65))
      return dice.chance(0.5) ? this.#remove(last.table, again) : this.#rekey(last.table, again);

    const sparse = group.tables.find((table) => this.#rowsOf(table).length < 4);
    if (sparse && dice.chance(0.6)) return this.#insert('insert ignore', sparse, 6);
    const parents = group.tables.flatMap(({ references }) => references.map(({ parent }) => parent));
    const table = dice.pick(dice.chance(0.5) ? parents : group.tables);
    const path = pathOf(table);
    if (this.#rowsOf(table).length === 0) return this.#insert('insert ignore', table, 4);
    const [row, other] = [dice.pick(this.#rowsOf(table)), dice.pick(this.#rowsOf(table))];
    return dice.pick([
      () => this.#insert('insert', table, 1),
      () => this.#insert('insert ignore', table, 4),
      () => this.#rekey(table, row),
      () => this.#rekey(table, row),
      () => this.#rekey(table, row),
      () => this.#reparent(table, row),
      () => this.#reparent(table, row),
      () => this.#remove(table, row),
      () => this.#swap(table, row, other),
      () => this.#overwrite(table, row),
      () => update(table, row, this.#drawn(table.columns.filter(({ name }) => name === 'body'))),
      () => [
        dice.pick([
          `update ${path} set v = v + 1`,
          `update ${path} set ${this.extended.has(table) ? 'x = n' : 'v = -v'} where n % 2 = 0`,
          `delete from ${path} where n % 3 = ${dice.below(3)}`,
        ]),
      ],
    ])();
  }

  /** Notes the new definition at once. */
  migration(): Migration {
    const { dice, group, flavour } = this;
    const table = dice.pick(group.tables);
    const alter = `alter table ${pathOf(table)}`;
    switch (dice.pick(['column', 'column', 'move', 'truncate', 'swap', 'key', 'key'])) {
      case 'column': {
        const wide = [...this.extended].find(() => dice.chance(0.7)) ?? table;
        if (this.extended.delete(wide)) return { statements: [`alter table ${pathOf(wide)} drop x`] };
        this.extended.add(table);
        const add = `${alter} add x int default ${++this.#serial} ${dice.pick(['first', 'after n', ''])}`;
        return { statements: [add], widens: table };
      }
      case 'move': {
        const column = dice.pick(table.columns.filter(({ name }) => ['n', 'v', 'body'].includes(name)));
        const place = dice.pick(['first', `after ${dice.pick(table.key).name}`]);
        return { statements: [`${alter} modify ${columnSql(table, column, flavour)} ${place}`] };
      }
      case 'truncate': {
        const isFree = (one: Table) => this.#referencesTo(one).every(([, { isInCopy }]) => !isInCopy);
        return { statements: unchecked(...[table].filter(isFree).map((one) => `truncate ${pathOf(one)}`)) };
      }
      case 'swap':
        return { statements: this.#swapTables(table) };
      case 'key':
        return { statements: this.#toggleForeignKey() };
    }
  }

  #rowsOf(table: Table): readonly Row[] {
    return this.#rows.get(table) ?? [];
  }

  #referencesTo(parent: Table): [Table, Reference][] {
    return this.group.tables.flatMap((child) =>
      child.references.filter((one) => one.parent === parent).map((one): [Table, Reference] => [child, one]),
    );
  }

  #drawn(columns: readonly Column[]): Values {
    return new Map(columns.map((column) => [column, this.dice.pick(column.type.values)]));
  }

  #respelled(value: string): string {
    const upper = value.toUpperCase();
    if (this.dice.chance(0.6)) return upper === value ? value.toLowerCase() : upper;
    return value.endsWith(' ') ? value.trimEnd() : `${value} `;
  }

  /** The values that refer to a row, or nulls. */
  #pointer({ pairs }: Reference, parent: Row | undefined): Values {
    return new Map(
      pairs.map(([column, to]) => {
        const value = parent === undefined ? null : valueOf(parent, to);
        const differs =
          this.liberties.spellings && column.type.hasSpellings === true && this.dice.chance(0.2);
        return [column, differs && value !== null ? this.#respelled(value) : value];
      }),
    );
  }

  /** Undefined if a parent is missing. */
  #newRow(table: Table): Values | undefined {
    const { dice } = this;
    const values = this.#drawn(table.columns);
    for (const column of table.columns) {
      if (column.name === 'n') values.set(column, String(++this.#serial));
      else if (column.name === 'v') values.set(column, '0');
      else if (!isRequired(table, column) && dice.chance(0.15)) values.set(column, null);
    }
    // Foreign keys that share a column need parents that agree on it.
    const chosen: Values = new Map();
    for (const reference of table.references) {
      const agrees = (parent: Row) =>
        reference.pairs.every(
          ([column, to]) => !chosen.has(column) || chosen.get(column) === valueOf(parent, to),
        );
      const parents =
        reference.isInKey || dice.chance(0.85) ? this.#rowsOf(reference.parent).filter(agrees) : [];
      for (const [column, value] of this.#pointer(reference, dice.pick(parents)))
        if (!chosen.has(column)) chosen.set(column, value);
    }
    for (const [column, value] of chosen) values.set(column, value);
    return table.key.some((column) => values.get(column) === null) ? undefined : values;
  }

  #insertSql(verb: string, table: Table, rows: readonly Values[]): string[] {
    const tuples = rows.map(
      (row) => `(${[...row].map(([{ type }, value]) => literalOf(type, value)).join(', ')})`,
    );
    if (tuples.length === 0) return [];
    return [`${verb} into ${pathOf(table)} (${namesOf(table.columns)}) values ${tuples.join(', ')}`];
  }

  #insert(verb: string, table: Table, count: number): string[] {
    const rows = range(count).flatMap(() => this.#newRow(table) ?? []);
    return this.#insertSql(verb, table, rows);
  }

  /** Writes a new row onto the key of another. `replace` deletes that row first, with its cascades. */
  #overwrite(table: Table, row: Row): string[] {
    const values = this.#newRow(table);
    if (values === undefined) return [];
    for (const column of table.key) values.set(column, valueOf(row, column));
    if (this.dice.chance(0.6)) return this.#insertSql('replace', table, [values]);
    return this.#insertSql('insert', table, [values]).map(
      (sql) => `${sql} on duplicate key update v = v + 1`,
    );
  }

  #remove(table: Table, row: Row): string[] {
    const statement = `delete from ${pathOf(table)} where n = ${row['n']}`;
    return this.liberties.orphans && this.dice.chance(0.05) ? unchecked(statement) : [statement];
  }

  /** The columns that children may refer to, and that refer to nothing themselves. */
  #ownKeys({ key, unique }: Table): Column[] {
    return [...key.filter(({ name }) => name.startsWith('k')), ...(unique ? [unique] : [])];
  }

  #unused(table: Table, column: Column): string {
    const { values } = column.type;
    const free = values.filter((value) => this.#rowsOf(table).every((row) => valueOf(row, column) !== value));
    return this.dice.pick(free.length > 0 ? free : values);
  }

  #rekey(table: Table, row: Row): string[] {
    if (this.#ownKeys(table).length === 0) return this.#reparent(table, row);
    const column = this.dice.pick(this.#ownKeys(table));
    const old = valueOf(row, column);
    const isRespelled = old !== null && column.type.hasSpellings === true && this.dice.chance(0.5);
    this.#last = { table, n: row['n'] };
    return update(
      table,
      row,
      new Map([[column, isRespelled ? this.#respelled(old) : this.#unused(table, column)]]),
    );
  }

  #reparent(table: Table, row: Row): string[] {
    if (table.references.length === 0) return this.#rekey(table, row);
    const reference = this.dice.pick(table.references);
    const parents = this.#rowsOf(reference.parent);
    const parent =
      parents.length > 0 && (reference.isInKey || this.dice.chance(0.9))
        ? this.dice.pick(parents)
        : undefined;
    this.#last = { table: reference.parent, n: parent?.['n'] };
    return update(table, row, this.#pointer(reference, parent));
  }

  /** Two rows exchange a key or a unique value, by way of a third value. */
  #swap(table: Table, one: Row, other: Row): string[] {
    if (this.#ownKeys(table).length === 0) return [];
    const column =
      table.unique && this.dice.chance(0.7) ? table.unique : this.dice.pick(this.#ownKeys(table));
    const set = (row: Row, value: string | null) => update(table, row, new Map([[column, value]]));
    return [
      ...set(one, this.#unused(table, column)),
      ...set(other, valueOf(one, column)),
      ...set(one, valueOf(other, column)),
    ];
  }

  #newConstraint(): string {
    return `${this.group.name}_c${++this.#serial}`;
  }

  /** As tools for online migrations do it. The rows differ afterwards, and no event of this table says so. */
  #swapTables(table: Table): string[] {
    const [fresh, old] = [`${this.group.name}_new`, `${this.group.name}_old`];
    const [path, freshPath, oldPath] = [table.name, fresh, old].map((name) => pathOf({ ...table, name }));
    for (const reference of table.references) reference.constraint &&= this.#newConstraint();
    const columns = [...table.columns, ...(this.extended.has(table) ? [EXTRA] : [])];
    const statements = [
      sourceTableSql(table, this.flavour, { ...table, name: fresh, columns: this.dice.shuffled(columns) }),
      `insert into ${freshPath} (${namesOf(columns)}) select ${namesOf(columns)} from ${path}`,
      `update ${freshPath} set v = v + 100`,
      `rename table ${path} to ${oldPath}, ${freshPath} to ${path}`,
    ];
    for (const [child, reference] of this.#referencesTo(table)) {
      if (child === table || reference.constraint === undefined) continue;
      const drop = `drop foreign key ${reference.constraint}`;
      reference.constraint = this.#newConstraint();
      statements.push(`alter table ${pathOf(child)} ${drop}, add ${constraintSql(reference)}`);
    }
    return unchecked(...statements, `drop table ${oldPath}`);
  }

  /** Adds a foreign key that the source lacks, or else drops one that the copy lacks. */
  #toggleForeignKey(): string[] {
    const all = this.group.tables.flatMap((table) => this.#referencesTo(table));
    const [child, reference] =
      all.find(([, { constraint }]) => constraint === undefined) ??
      this.dice.shuffled(all).find(([, { isInCopy }]) => !isInCopy) ??
      [];
    if (child === undefined || reference === undefined) return [];
    const dropped = reference.constraint;
    reference.constraint = dropped === undefined ? this.#newConstraint() : undefined;
    const alter = `alter table ${pathOf(child)}`;
    if (dropped !== undefined) return [`${alter} drop foreign key ${dropped}`];
    return unchecked(`${alter} add ${constraintSql(reference)}`);
  }
}
