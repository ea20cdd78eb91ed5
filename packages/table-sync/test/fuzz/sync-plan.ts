// Draws a schema and a history for `npm run fuzz -- sync`. Pure: a seed always gives the same plan.
import { createHash } from 'node:crypto';
import {
  CONSTRAINTS,
  insertion,
  MIGRATIONS,
  REFERRER,
  SCHEMA,
  SOURCE_ONLY,
  writes,
} from './sync-definitions.js';

/** One event of a run. Any of them may be left out: a statement that the source refuses counts as not made. */
export type Step =
  /** Each statement is a transaction of the source. */
  | { readonly kind: 'write'; readonly statements: readonly string[] }
  /** One side is migrated, then `between` is written, then the other side follows. */
  | {
      readonly kind: 'migrate';
      readonly statement: string;
      readonly first: 'source' | 'copy';
      readonly between: readonly string[];
      readonly pauseMs: number;
    }
  /** The source gets constraints, and the copy too once it has caught up. */
  | { readonly kind: 'constrain'; readonly statements: readonly string[] }
  /** Somebody changes the copy, and the source never touches those rows. */
  | { readonly kind: 'tamper'; readonly statement: string }
  /** The copy loses a row, and the source updates it. */
  | { readonly kind: 'damage'; readonly table: string; readonly id: number }
  /** The source does something that the run must refuse with this code. */
  | { readonly kind: 'provoke'; readonly statement: string; readonly code: string }
  | { readonly kind: 'pause'; readonly ms: number }
  | { readonly kind: 'stop' | 'start' | 'compare' | 'lose slot' }
  | { readonly kind: 'cut' | 'kill'; readonly side: 'source' | 'copy' };

export interface Plan {
  /** For both databases. */
  readonly schema: readonly string[];
  /** For the source, before the run starts. */
  readonly source: readonly string[];
  /** The tables that only the copy has. Each refers to the first rows of a copied one, which the source never deletes. */
  readonly own: readonly { readonly parent: string; readonly action: string }[];
  readonly maxChanges: number;
  /** Frequent comparisons would repair the faults of the stream before the judge sees them, so few plans have them. */
  readonly compare: false | { readonly share?: number; readonly everyMs?: number };
  /** The target is called directly, after something has read the rows, or behind `remoteTarget`. */
  readonly route: 'direct' | 'read' | 'remote';
  readonly steps: readonly Step[];
}

interface Column {
  name: string;
  type: string;
}

interface Table {
  readonly name: string;
  readonly key: 'id' | 'pair' | 'none';
  readonly parent: string | undefined;
  readonly isFull: boolean;
  readonly isPartitioned: boolean;
  readonly hasUnique: boolean;
  readonly columns: Column[];
  /** Its column list and row filter in the publication. */
  published: string;
}

/** Rows up to this id are never deleted from a table that one of the copy's own refers to. */
export const PINNED = 3;
const IDS = 24;
const LARGE = `(select string_agg(md5(n::text), '') from generate_series(1, 250) n)`;
const VALUES: Readonly<Record<string, readonly string[]>> = {
  int: ['0', '-7', '10115', '2147483647'],
  bigint: ['5000000000', '-9223372036854775808', '3'],
  'varchar(5)': [`''`, `'a b '`, `'ä😀'`],
  'varchar(50)': [`'longer than five'`, `'NULL'`, `E'\\\\N'`, `E'\\t\\r\\\\.\\b'`],
  text: [`'01067'`, `'no'`, `'{"a", \\}'`, `E'two\\nlines'`, `'2024-06-01T10:00:00+02:00'`, LARGE, LARGE],
  'numeric(8,2)': ['1.25', '-0.10', '0'],
  'numeric(10,4)': ['1.2345', '7'],
  numeric: ['1.0', '1.00', `'NaN'`, '12345678901234567890.123456789'],
  float8: ['0.1', `'-0'`, `'Infinity'`, '1e-300'],
  boolean: ['true', 'false'],
  timestamp: [`'2024-01-01 10:00:00.000001'`, `'infinity'`],
  timestamptz: [`'2024-03-31 02:30:00.123456+02'`, `'0044-03-15 12:00+00 BC'`],
  interval: [`'1 mon -2 days'`, `'24 hours'`, `'1 day'`],
  bytea: [`'\\x00ff'`, `''`, `convert_to(${LARGE}, 'utf8')`],
  json: [`'{"b": 1,  "a": 2}'`, `'null'`],
  jsonb: [`'{"n": 12345678901234567890}'`, `'"a"'`, `to_jsonb(${LARGE})`],
  'text[]': [`'{}'`, `'{NULL,"NULL","a,b"}'`],
  uuid: [`'00000000-0000-0000-0000-000000000001'`],
  'char(3)': [`'a'`, `'abc'`],
  point: [`'(1,2.5)'`],
};
const WIDER: Readonly<Record<string, readonly string[]>> = {
  int: ['bigint', 'text', 'numeric'],
  'varchar(5)': ['varchar(50)'],
  'numeric(8,2)': ['numeric(10,4)', 'numeric'],
  json: ['jsonb'],
};
const ACTIONS = ['cascade', 'cascade', 'set null', 'set default', 'restrict', 'no action'];

class Generator {
  readonly tables: Table[] = [];
  readonly #isAllTables: boolean;
  #draws = 0;
  #names = 0;

  constructor(private readonly seed: number) {
    this.#isAllTables = this.chance(0.3);
  }

  below(count: number): number {
    return createHash('sha256').update(`${this.seed} ${this.#draws++}`).digest().readUInt32BE() % count;
  }
  chance(share: number): boolean {
    return this.below(1_000) < share * 1_000;
  }
  pick<T>(choices: readonly T[]): T {
    return choices[this.below(choices.length)] as T;
  }
  some<T>(least: number, most: number, make: () => T): T[] {
    return Array.from({ length: least + this.below(most - least + 1) }, make);
  }

  plan(): Plan {
    const schema = this.some(2, 4, () => this.#createTable()).flat();
    const own = this.tables
      .filter(({ key }) => key === 'id' && this.chance(0.6))
      .map(({ name }) => ({ parent: name, action: this.pick(ACTIONS) }));
    for (const table of this.tables) table.published = this.#publishedPart(table);
    const published = this.#isAllTables
      ? 'all tables'
      : `table beat, ${this.tables.map(({ name, published: part }) => name + part).join(', ')}`;
    const source = [
      ...this.tables.flatMap((table) => Array.from({ length: 12 }, (_, id) => this.#insert(table, id + 1))),
      ...own.map(({ parent }) => pin(parent)),
      `create publication p for ${published} with (publish_via_partition_root)`,
    ];
    const steps = this.some(8, 24, () => this.#step());
    if (this.chance(0.06)) steps.push(this.#provocation());
    const maxChanges = this.pick([2, 7, 5_000]);
    const route = this.pick(['direct', 'direct', 'direct', 'read', 'remote'] as const);
    return { schema, source, own, maxChanges, compare: false, route, steps };
  }

  /** Adds the tables of `sync-definitions.ts` to a plan, and their steps between its own. */
  widen(plan: Plan): Plan {
    const names = ['flat', 'parts'];
    const referred = names.filter(() => this.chance(0.5));
    const all = ['kind', ...names, ...referred.map((name) => `${name}_notes`)];
    const steps = plan.steps.flatMap((step) => [...(this.chance(0.45) ? this.#definitionSteps() : []), step]);
    const statements = names.flatMap((name) => this.some(2, 6, () => on(name, this.pick(CONSTRAINTS))));
    return {
      ...plan,
      schema: [...plan.schema, ...SCHEMA, ...referred.map((name) => on(name, REFERRER))],
      source: [
        ...plan.source,
        'insert into kind select generate_series(0, 9)',
        ...names.flatMap((name) => Array.from({ length: 8 }, (_, id) => on(name, insertion(id + 1)))),
        ...referred.map((name) => `insert into ${name}_notes select id, zone from ${name} where id < 5`),
        ...(this.#isAllTables ? [] : [`alter publication p add table ${all.join(', ')}`]),
      ],
      compare: steps.some(({ kind }) => kind === 'tamper') ? { share: 0.5, everyMs: 1_000 } : {},
      steps: [{ kind: 'constrain', statements }, ...steps],
    };
  }

  #definitionSteps(): Step[] {
    const name = this.pick(['flat', 'parts']);
    const written = (): string[] =>
      this.some(2, 6, () => on(name, this.pick(writes(1 + this.below(6), 1 + this.below(6)))));
    const before: Step = { kind: 'write', statements: written() };
    const roll = this.below(100);
    if (roll < 2) return [{ kind: 'tamper', statement: `update ${name} set d = 77 where id < 4` }];
    if (roll < 10) return [{ kind: 'constrain', statements: [on(name, this.pick(CONSTRAINTS))] }];
    if (roll < 25) return [{ kind: 'lose slot' }, before, { kind: 'start' }];
    if (roll < 45)
      return [
        {
          kind: 'write',
          statements: this.pick(SOURCE_ONLY).flatMap((part) => [on(name, part), ...written()]),
        },
      ];
    const [statement, first] = [on(name, this.pick(MIGRATIONS)), this.pick(['source', 'copy'] as const)];
    return [
      before,
      { kind: 'migrate', statement, first, between: written(), pauseMs: this.pick([0, 40, 400]) },
    ];
  }

  #column(): Column {
    const type = this.chance(0.5)
      ? this.pick([...Object.keys(WIDER), 'text'])
      : this.pick(Object.keys(VALUES));
    return { name: `c${++this.#names}`, type };
  }

  #createTable(): string[] {
    const name = `t${this.tables.length}`;
    const key = this.pick(['id', 'id', 'id', 'pair', 'none'] as const);
    const parents = [...this.tables, { name, key }].filter((table) => table.key === 'id');
    const parent = parents.length > 0 && this.chance(0.7) ? this.pick(parents).name : undefined;
    const isPartitioned = parent !== name && this.chance(0.2);
    const hasUnique = key !== 'none' && !isPartitioned && this.chance(0.4);
    const isFull = key === 'none' || this.chance(0.2);
    const columns = this.some(1, 3, () => this.#column());
    this.tables.push({ name, key, parent, isFull, isPartitioned, hasUnique, columns, published: '' });
    const deferred = this.chance(0.2) ? ' initially deferred' : '';
    const parts = [
      'id int not null',
      ...(key === 'pair' ? [`tag text not null default 'a,"b'`, 'primary key (tag, id)'] : []),
      ...(key === 'id' ? ['primary key (id)'] : []),
      ...(hasUnique ? ['u int unique'] : []),
      ...columns.map((column) => `${column.name} ${column.type}`),
      ...(parent === undefined
        ? []
        : [
            `parent int references ${parent} on delete ${this.pick(ACTIONS)} on update ${this.pick(ACTIONS)}${deferred}`,
          ]),
    ];
    const partitions = isPartitioned ? [`${name}_low`, `${name}_high`] : [];
    return [
      `create table ${name} (${parts.join(', ')})${isPartitioned ? ' partition by range (id)' : ''}`,
      ...partitions.map(
        (one, index) =>
          `create table ${one} partition of ${name} for values from ${index === 0 ? '(0) to (10)' : '(10) to (1000)'}`,
      ),
      ...(isFull ? [name, ...partitions].map((one) => `alter table ${one} replica identity full`) : []),
    ];
  }

  /** Only a table that no other refers to can do without rows. */
  #publishedPart({ name, isFull, key, parent, columns }: Table): string {
    if (this.#isAllTables) return '';
    const needed = ['id', ...(key === 'pair' ? ['tag'] : []), ...(parent === undefined ? [] : ['parent'])];
    const list = !isFull && this.chance(0.2) ? ` (${[...needed, columns[0]?.name].join(', ')})` : '';
    // Migrations leave the listed columns alone, so that the table can always be published again.
    if (list !== '') columns.shift();
    const isLeaf = !this.tables.some((other) => other.parent === name);
    return (
      list + (isLeaf && this.chance(0.3) ? ` where (id <= ${PINNED} or id % ${2 + this.below(2)} = 0)` : '')
    );
  }

  #value({ type }: Column): string {
    return this.chance(0.15) ? 'null' : this.pick(VALUES[type] ?? []);
  }

  #id(): number {
    return 1 + this.below(IDS);
  }

  #insert({ name, parent, hasUnique, columns }: Table, id: number): string {
    const values = {
      id,
      ...(parent !== undefined && {
        parent: `(select max(id) from ${parent} where id <= ${id <= PINNED ? id : this.#id()})`,
      }),
      ...(hasUnique && { u: id <= 12 ? id : this.below(60) }),
      ...Object.fromEntries(columns.map((column) => [column.name, this.#value(column)])),
    };
    return `insert into ${name} (${Object.keys(values).join(', ')}) values (${Object.values(values).join(', ')})`;
  }

  /** `isUnseen` is for a table that is out of the publication. The copy cannot know that its pinned rows changed their parents. */
  #write(table = this.pick(this.tables), isUnseen = false): string {
    const { name, parent, columns, hasUnique } = table;
    const [id, other] = [this.#id(), this.#id()];
    const rows = this.chance(0.7) ? `id = ${id}` : `id % 3 = ${id % 3}`;
    const free = `${rows} and id > ${PINNED}`;
    const column = columns.length > 0 ? this.pick(columns) : undefined;
    const swap = `update ${name} set u = -u where id in (${id}, ${other});
      update ${name} t set u = -o.u from ${name} o where t.id in (${id}, ${other}) and o.id = ${id + other} - t.id`;
    return this.pick([
      this.#insert(table, id),
      this.#insert(table, other),
      `delete from ${name} where ${free}`,
      `update ${name} set id = ${other + PINNED} where id = ${id + PINNED}`,
      ...(column === undefined
        ? []
        : [1, 2].map(() => `update ${name} set ${column.name} = ${this.#value(column)} where ${rows}`)),
      ...(parent === undefined
        ? []
        : [
            `update ${name} set parent = (select max(id) from ${parent} where id <= ${other}) where ${isUnseen ? free : rows}`,
          ]),
      ...(hasUnique ? [swap] : []),
      ...(this.chance(0.15) && !isUnseen ? [`truncate ${name} cascade`] : []),
    ]);
  }

  #transactions(): string[] {
    return this.some(1, 6, () => this.some(1, 3, () => this.#write()).join('; '));
  }

  #step(): Step {
    const side = this.pick(['source', 'copy'] as const);
    const table = this.pick(this.tables);
    const roll = this.below(100);
    if (roll < 36) return { kind: 'write', statements: this.#transactions() };
    if (roll < 54) return this.#migration(table, side);
    if (roll < 68) return { kind: 'write', statements: this.#unloggedChange(table) };
    if (roll < 76) return { kind: 'pause', ms: this.pick([5, 30, 150]) };
    if (roll < 81) return { kind: 'stop' };
    if (roll < 87) return { kind: 'start' };
    if (roll < 90) return { kind: 'compare' };
    if (roll < 93) return { kind: 'damage', table: table.name, id: PINNED + 1 + this.below(9) };
    if (roll < 95) return { kind: 'lose slot' };
    return { kind: this.chance(0.15) ? 'kill' : 'cut', side };
  }

  #migration(table: Table, first: 'source' | 'copy'): Step {
    const column = table.columns.length > 0 && this.chance(0.75) ? this.pick(table.columns) : undefined;
    const roll = this.below(10);
    let change: string;
    if (column === undefined && roll < 2) change = 'alter id type bigint';
    else if (column === undefined) {
      const added = this.#column();
      const value = this.pick(VALUES[added.type] ?? []);
      change = `add ${added.name} ${added.type}${roll < 6 && !value.includes('select') ? ` default ${value}` : ''}`;
      table.columns.push(added);
    } else if (roll < 1) change = `drop ${table.columns.splice(table.columns.indexOf(column), 1)[0]?.name}`;
    else if (roll < 3) change = `rename ${column.name} to ${(column.name = `c${++this.#names}`)}`;
    else change = `alter ${column.name} type ${(column.type = this.pick(WIDER[column.type] ?? ['text']))}`;
    const between = first === 'source' ? this.some(0, 3, () => this.#write(table)) : [];
    const statement = `alter table ${table.name} ${change}`;
    return { kind: 'migrate', statement, first, between, pauseMs: this.pick([0, 0, 40, 400]) };
  }

  /** Changes of the source alone, of which the log has no rows. */
  #unloggedChange(table: Table): string[] {
    const { name, isPartitioned, isFull, hasUnique, published, key } = table;
    const unseen = this.some(1, 5, () => this.#write(table, true));
    const column = table.columns.length > 0 ? this.pick(table.columns) : undefined;
    const isParent = this.tables.some(({ parent }) => parent === name);
    const [added, from] = [`${name}_${++this.#names}`, 1_000 * this.#names];
    const keyed = key === 'pair' ? ['tag'] : [];
    return this.pick([
      this.#isAllTables
        ? [
            `alter table ${isPartitioned ? `${name}_high` : name} set unlogged`,
            ...unseen,
            `alter table ${isPartitioned ? `${name}_high` : name} set logged`,
          ]
        : [
            `alter publication p drop table ${name}`,
            ...unseen,
            `alter publication p add table ${name}${published}`,
          ],
      [`vacuum full ${name}`],
      [
        `alter table ${name} rename to away; ${this.#insert({ ...table, name: 'away', parent: undefined }, this.#id())}; alter table away rename to ${name}`,
      ],
      ...(column === undefined
        ? []
        : [
            [
              `alter table ${name} alter ${column.name} type ${column.type} using case when id % 2 = 0 then ${column.name} end`,
            ],
          ]),
      ...(hasUnique ? [[`alter table ${name} alter u type int using u + 1`]] : []),
      ...(isPartitioned && !isParent
        ? [
            [`truncate ${name}_high`],
            [
              `create table ${added} (like ${name} including all); insert into ${added} (${['id', ...keyed].join()}) values (${[from, ...keyed.map(() => `'x'`)].join()});
               ${isFull ? `alter table ${added} replica identity full;` : ''}
               alter table ${name} attach partition ${added} for values from (${from}) to (${from + 1_000});
               update ${name} set id = ${this.#id() + 100} where id = ${from}; alter table ${name} detach partition ${added}; drop table ${added}`,
            ],
          ]
        : []),
    ]);
  }

  #provocation(): Step {
    const { name } = this.pick(this.tables);
    const join = this.#isAllTables ? '' : '; alter publication p add table stranger';
    return this.pick([
      {
        kind: 'provoke',
        statement: `create table stranger (id int primary key)${join}`,
        code: 'TABLE_MISSING',
      },
      { kind: 'provoke', statement: `alter table ${name} add unknown int default 1`, code: 'COLUMN_MISSING' },
    ] as const);
  }
}

/** Makes the source refuse every statement that would take a pinned row, also by a cascade. */
const pin = (table: string): string =>
  `create or replace function refuse() returns trigger language plpgsql as $$ begin raise 'pinned'; end $$;
   create trigger pinned before delete on ${table} for each row when (old.id <= ${PINNED}) execute function refuse();
   create trigger whole before truncate on ${table} execute function refuse()`;

const on = (table: string, form: string): string =>
  form.replaceAll('$t', table).replaceAll('$l', table === 'parts' ? 'parts_0' : table);

/** A `plain` plan has no comparisons, and only the migrations that the stream must notice by itself. */
export function planOf(seed: number, { plain = seed % 4 === 0 } = {}): Plan {
  const generator = new Generator(seed);
  return plain ? generator.plan() : generator.widen(generator.plan());
}
