// Draws an everyday schema and its writes for `npm run fuzz -- sync`. Pure: a seed always gives the same plan.
//
//     owner ◄── item ◄── link        node ◄─┐
//                                      └────┘
//
// `owner` has a key of random types, and `link` is a join table without a key. In every table, `n` names a row for the judge.
import { createHash } from 'node:crypto';
import {
  type ColumnType,
  CONVERSIONS,
  MARK_TYPES,
  NARROW_TYPES,
  type Server,
  TYPE_DEFINITIONS,
  WIDE_TYPES,
} from './everyday-types.js';

/** One transaction of the source. */
export interface Write {
  readonly name: string;
  readonly statements: readonly string[];
  /** The number of places at which the order of its changes matters. */
  readonly knots?: number;
  /** The rows of `owner` that it gives a new mark. */
  readonly marked?: number;
}

export interface EverydayPlan {
  /** The copy follows the log or a watermark, or is repaired after each write by the command or by `reconcile`. */
  readonly route: 'log' | 'watermark' | 'command' | 'reconcile';
  readonly source: Server;
  readonly copy: Server;
  readonly summary: string;
  readonly schema: (server: Server, isCopy: boolean) => string[];
  readonly rows: (server: Server) => string[];
  /** Queries that must have the same answer on both sides. */
  readonly views: (server: Server) => string[];
  readonly batchSize: number;
  readonly hasNulls: boolean;
  readonly hasUniqueLinks: boolean;
  readonly writes: readonly Write[];
  /** The last write. The copy must refuse it, because it would change the value of `w`. */
  readonly changing: string;
}

/** The size of each table. */
export const ROWS = 1_200;
const range = (count: number, from = 0) => Array.from({ length: count }, (_, n) => from + n);
const cycle = <T>(choices: readonly T[], n: number) => choices[n % choices.length] as T;

export function everydayPlanOf(seed: number): EverydayPlan {
  let draws = 0;
  const below = (count: number) =>
    createHash('sha256').update(`everyday ${seed} ${draws++}`).digest().readUInt32BE() % count;
  const pick = <T>(choices: readonly T[]) => choices[below(choices.length)] as T;

  const route = pick(['log', 'log', 'watermark', 'watermark', 'command', 'reconcile'] as const);
  const source = route === 'log' ? 'postgres' : pick(['postgres', 'mysql'] as const);
  const copy = pick(['postgres', 'mysql'] as const);
  const typeOf = (types: readonly ColumnType[]) =>
    pick(types.filter((type) => source in type && copy in type));
  const types = range(below(3)).map(() => typeOf(NARROW_TYPES));
  types.splice(pick([0, types.length, types.length]), 0, typeOf(WIDE_TYPES));
  const [mark, tag] = [typeOf(MARK_TYPES), typeOf(WIDE_TYPES)];
  const nulls = pick([0, 0, 1, 400, ROWS]);
  const action = pick(['cascade', 'cascade', 'set null', 'no action']);
  const hasUniqueLinks = below(3) > 0;
  const hasOthers = route !== 'watermark';
  const conversion = cycle(CONVERSIONS, seed);

  // The key's order is not that of its names.
  const names = ['kb', 'kc', 'ka'].slice(0, types.length);
  const key = names.join();
  const valuesOf = (n: number, server: Server = source) => types.map(({ value }) => value(n, server));
  const keyIs = (n: number, server: Server = source) =>
    valuesOf(n, server).map((value, at) => `${names[at]} = ${value}`);
  const owner = (n: number, unique: number, at = 'null', server: Server = source) =>
    `(${valuesOf(n, server).join()}, ${n}, ${unique}, 0, ${at}, ${conversion.value(n)})`;

  function schema(server: Server, isCopy: boolean): string[] {
    const columns = (rule: string) => types.map((type, at) => `${names[at]} ${type[server]} ${rule}`).join();
    // Sparse pages make PostgreSQL plan as it does for a large table.
    const table = (text: string) =>
      `create table ${text}${server === 'postgres' ? ' with (fillfactor = 10)' : ''}`;
    const others = [
      table(`item (n int primary key, ${columns('null')}, u int unique, v int,
        foreign key (${key}) references owner (${key}) on delete ${action} on update cascade)`),
      `create index by_owner on item (${key})`,
      table(
        `node (n int primary key, parent int, u int unique, foreign key (parent) references node (n) on delete ${action})`,
      ),
      'create index by_parent on node (parent)',
    ];
    const links = [
      table(
        `link (item int, tag ${tag[server]} null, n int, foreign key (item) references item (n) on delete cascade on update cascade)`,
      ),
      `create ${hasUniqueLinks ? 'unique ' : ''}index by_item on link (item, tag)`,
      'create index by_tag on link (tag)',
    ];
    return [
      ...(server === 'postgres' ? [TYPE_DEFINITIONS] : []),
      table(
        `owner (${columns('not null')}, n int, u int unique, v int, mark ${mark[server]} null,
          w ${isCopy ? conversion.copy[server] : conversion.source}, primary key (${key}))`,
      ),
      ...(hasOthers ? others : [`create index by_mark on owner (mark, ${key})`]),
      ...(route === 'log' ? links : []),
    ];
  }

  function rows(server: Server): string[] {
    const fill = (table: string, row: (n: number) => string) =>
      `insert into ${table} values ${range(ROWS).map(row).join()}`;
    return [
      fill('owner', (n) => owner(n, n, n < nulls ? 'null' : mark.value(n % 3, server), server)),
      fill('item', (n) => `(${n}, ${valuesOf(n, server).join()}, ${n}, 0)`),
      // Twelve trees of a hundred nodes.
      fill('node', (n) => `(${n}, ${n % 100 === 0 ? 'null' : n - (n % 100) + ((n % 100) >> 1)}, ${n})`),
      // A few rows have a null, and come twice.
      fill('link', (n) =>
        n % 200 < 2 ? `(${n >> 1}, null, 0)` : `(${n >> 1}, ${tag.value(n, server)}, ${n})`,
      ),
    ].slice(0, { watermark: 1, command: 3, reconcile: 3, log: 4 }[route]);
  }

  const samples = range(5).map(() => below(ROWS));
  const views = (server: Server) =>
    [
      'select n, u, v from owner',
      `select n from owner where w in (${samples.map(conversion.value).join()})`,
      `select n from owner where ${samples.map((n) => keyIs(n, server).join(' and ')).join(' or ')}`,
      `select item.n, item.u, item.v, owner.n as owner from item left join owner using (${key})`,
      'select n, parent, u from node',
      'select item, n from link',
    ].slice(0, { watermark: 3, command: 5, reconcile: 5, log: 6 }[route]);

  /** Each step has a hundred rows of its own, and new numbers beyond the table. */
  function relationalWrite(step: number): Write {
    const [a, fresh, root] = [100 * step + 2 + below(40), ROWS + 200 * (step + 1), 100 * step];
    const bulk = (half: number) => `update item set v = v + 1 where n % 4 = ${half}`;
    const amid = (name: string, knots: number, ...statements: string[]): Write => ({
      name,
      knots,
      statements: route === 'log' ? [bulk(0), ...statements, bulk(1)] : statements,
    });
    const plain = (name: string, ...statements: string[]): Write => ({ name, statements });
    const dropOwners = (where: string) => [
      ...(action === 'no action' ? [`delete from item where ${where}`] : []),
      `delete from owner where ${where}`,
    ];
    const merge = [
      `update item set ${keyIs(a + 1).join()} where n = ${a}`,
      `delete from owner where n = ${a}`,
    ];
    const move = (to: number) => [
      `update node set parent = ${to} where parent = ${root + 1}`,
      `delete from node where n = ${root + 1}`,
    ];
    const reuse = [...dropOwners(`n = ${a}`), `insert into owner values ${owner(fresh, a)}`];
    const common = [
      plain('one owner changes', `update owner set v = v + 1 where n = ${a}`),
      plain('one owner goes', ...dropOwners(`n = ${a}`)),
      plain('many owners go', ...dropOwners(`n between ${a} and ${a + 50}`)),
      plain('two owners merge', ...merge),
      plain('a subtree moves, and its parent goes', ...move(root)),
      plain(
        'a subtree moves below new nodes with falling keys',
        `insert into node values ${range(30)
          .map((n) => `(${fresh - n}, ${n === 0 ? root : fresh - n + 1}, null)`)
          .join()}`,
        ...move(fresh - 29),
      ),
      plain(
        'a tree goes',
        `delete from node where n between ${root} and ${root + 99}${source === 'mysql' ? ' order by n desc' : ''}`,
      ),
      amid(
        'a node takes the value of its former parent',
        1,
        ...move(root),
        `update node set u = ${root + 1} where n = ${root}`,
      ),
    ];
    // One table at a time cannot get past these.
    const acrossTables = [
      amid('a unique value is reused', 1, ...reuse),
      amid(
        'merged owners keep the unique value',
        1,
        ...merge,
        `update owner set u = ${a} where n = ${a + 1}`,
      ),
    ];
    const ofLog = [
      amid('a unique value is reused', 1, ...reuse),
      amid('an owner gets another key', 1, `update owner set ${keyIs(fresh).join()} where n = ${a}`),
      amid('an item gets another key', 1, `update item set n = ${fresh} where n = ${a}`),
      amid(
        'owners swap a value',
        1,
        ...[
          [a, -1],
          [a + 1, a],
          [a, a + 1],
        ].map(([n, u]) => `update owner set u = ${u} where n = ${n}`),
      ),
      plain('links go', `delete from link where item between ${root} and ${root + 99}`),
      plain(
        'one of two equal links goes',
        `delete from link where ctid = (select min(ctid) from link where item = ${root})`,
      ),
      plain(
        'links change twice',
        ...range(2).map(() => `update link set n = n + 1 where item between ${root} and ${a}`),
      ),
      plain(
        'an item comes again with its link',
        `delete from item where n = ${a}`,
        `insert into item (n) values (${a})`,
        `insert into link values (${a}, ${tag.value(2 * a, source)}, ${2 * a})`,
      ),
    ];
    return pick([
      ...common,
      ...(route === 'reconcile' ? [] : acrossTables),
      ...(route === 'log' ? ofLog : []),
    ]);
  }

  function markedWrite(step: number): Write {
    const [at, count, from] = [mark.value(3 + step, source), pick([1, 9, 150]), below(ROWS - 150)];
    const statements = [
      `update owner set v = v + 1, mark = ${at} where n >= ${from} and n < ${from + count}`,
      `insert into owner values ${owner(ROWS + step, ROWS + step, at)}`,
    ];
    return { name: `${count} owners change`, statements, marked: count + 1 };
  }

  const declared = (type: ColumnType) => type[source === 'mysql' ? source : copy];
  return {
    route,
    source,
    copy,
    summary: `${route} from ${source} to ${copy}, key (${types.map(declared).join(', ')}), ${
      hasOthers ? `tag ${declared(tag)}, ${action}` : `mark ${declared(mark)} with ${nulls} nulls`
    }`,
    schema,
    rows,
    views,
    batchSize: pick([40, 40, 500]),
    hasNulls: nulls > 0,
    hasUniqueLinks,
    writes: range(route === 'log' ? 6 : 3).map(hasOthers ? relationalWrite : markedWrite),
    changing: `update owner set w = ${conversion.changing}, mark = ${mark.value(9, source)} where n = ${ROWS - 1}`,
  };
}
