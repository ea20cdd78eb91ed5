// @tier slow
import { Readable } from 'node:stream';
import { seededRandom } from '@quorate/runtime';
import type { SqlRow } from '@quorate/sql';
import {
  type Change,
  type ChangeBatch,
  remoteTarget,
  serveTarget,
  type SourceTable,
  sqlTable,
  sqlTables,
  type SqlTablesOptions,
  synchronize,
  type SyncTarget,
} from '@quorate/table-sync';
import { isolated, service } from '@quorate/testing';
import { afterAll, describe, expect, it } from 'vitest';
import { countedDatabase } from '../fuzz/counted-database.js';
import { mysql, type Place, postgresAt, postgresOn } from './sync-support.js';

const postgres = await isolated('postgres');
afterAll(() => postgres.stop());

type Batch = ChangeBatch<SqlRow>;
type Value = string | number | null;
/** A row as its table and its values, or a deletion as `-table` and its key. */
type State = readonly [table: string, ...values: Value[]];
type Way = 'lone' | 'parts';

/** From `name(key, key; column, column)`. Keys are listed in the order of their names. */
function tableOf(text: string): SourceTable {
  const [name = '', key = '', others = ''] = text.split(/[(;)]/);
  const names = (list: string) => list.match(/\w+/g) ?? [];
  return { id: name, schema: 'public', name, key: names(key), columns: names(`${key} ${others}`) };
}

/** Plays the source of states. */
function sender(to: SyncTarget<SqlRow>, ...described: string[]) {
  let tables = described.map(tableOf);
  let position = 0;
  const changeOf = ([name, ...values]: State): Change<SqlRow> => {
    const { id, key, columns } = tables.find((one) => one.id === name.replace('-', '')) ?? tableOf(name);
    const texts = values.map((value) => (value === null ? null : String(value)));
    const row =
      name === id ? Object.fromEntries(columns.map((column, at) => [column, texts[at]])) : undefined;
    const parts = texts.slice(0, key.length);
    return {
      table: id,
      key: key.length === 1 ? String(parts[0]) : JSON.stringify(parts),
      version: undefined,
      row,
    };
  };
  const run = (batches: Omit<Batch, 'position'>[], timeoutMs = 30_000) =>
    synchronize({
      name: 'shop',
      to,
      timeoutMs,
      from: {
        async *collect() {
          for (const batch of batches)
            yield await Promise.resolve({ ...batch, tables, position: String(++position) });
        },
      },
    });
  return {
    migrate: (...now: string[]) => void (tables = now.map(tableOf)),
    load: (...states: State[]) =>
      run([
        { log: 'rows', states: { whole: [] }, changes: [], expectsEmpty: true, provisional: true },
        { log: 'rows', states: { whole: [] }, changes: states.map(changeOf) },
      ]),
    round(way: Way, states: readonly State[], whole: string[] = [], timeoutMs?: number) {
      const changes = states.map(changeOf);
      const half = Math.ceil(changes.length / 2);
      const parts = way === 'lone' ? [changes] : [changes.slice(0, half), changes.slice(half), []];
      const batches = parts.map((part, at) => ({
        log: 'changes' as const,
        states: { whole },
        changes: part,
        more: at < parts.length - 1,
      }));
      return run(batches, timeoutMs);
    },
  };
}

const lines = async ({ sql }: Place, from: string, columns = '*') =>
  (await sql(`select ${columns} from ${from}`)).map((row) => row.map(String).join(' ')).sort();

it('only sqlTables takes states', async () => {
  const { db } = await postgresOn(postgres);
  const remote = remoteTarget(serveTarget(sqlTables({ db })));
  await remote.position('shop');
  const targets = [sqlTables({ db }), sqlTable({ db, table: 'item' }), remote];
  expect(targets.map(({ states }) => states)).toEqual([true, undefined, undefined]);
});

describe.each(['postgres', 'mysql'])('states in a copy on %s', (dialect) => {
  const isPostgres = dialect === 'postgres';
  async function copyWith(ddl: string, tables: string[], options: Partial<SqlTablesOptions> = {}) {
    const copy = await (isPostgres ? postgresOn(postgres) : mysql());
    await copy.sql(ddl);
    const to = sqlTables({ db: copy.db, ...options });
    return { copy, to, source: sender(to, ...tables) };
  }
  const family = (
    actions: string,
  ) => `create table parent (id varchar(9) primary key, code int not null unique);
    create table child (id int primary key, parent varchar(9), foreign key (parent) references parent (id) ${actions})`;
  const FAMILY = ['parent(id; code)', 'child(id; parent)'];
  /** A key that takes `abc` and `ABC` for the same. */
  const blind = (ddl: string) =>
    isPostgres
      ? `create collation blind (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
        ${ddl.replaceAll('varchar(9)', 'varchar(9) collate blind')}`
      : ddl.replaceAll('varchar(9)', 'varchar(9) collate utf8mb4_general_ci');

  describe.each<Way>(['lone', 'parts'])('from a round in %s', (way) => {
    it.each(['on delete cascade on update cascade', 'on delete set null', ''])(
      'moves children to the new key of their parent, and refuses an orphan: %s',
      async (actions) => {
        const { copy, to, source } = await copyWith(family(actions), FAMILY);
        await source.load(['parent', 'a', 1], ['child', 1, 'a'], ['child', 2, 'a']);
        await source.round(way, [
          ['-parent', 'a'],
          ['child', 2, 'b'],
          ['-child', 9],
          ['parent', 'b', 1],
          ['child', 1, 'b'],
        ]);
        const position = await to.position('shop');
        const orphans: State[][] = [
          [
            ['-parent', 'b'],
            ['-child', 1],
          ],
          [
            ['-parent', 'b'],
            ['-child', 1],
            ['-child', 2],
            ['child', 3, 'b'],
          ],
          [['child', 3, 'z']],
        ];
        for (const states of orphans)
          await expect(source.round(way, states)).rejects.toMatchObject({ code: 'FOREIGN_KEY_CONFLICT' });
        await expect(source.round(way, [], ['parent'])).rejects.toMatchObject({
          code: 'FOREIGN_KEY_CONFLICT',
        });
        expect(await to.position('shop')).toBe(position);
        expect([await lines(copy, 'parent'), await lines(copy, 'child')]).toEqual([['b 1'], ['1 b', '2 b']]);
      },
    );

    it('deletes only the exact spelling of a key, and refuses two keys that the copy takes for one', async () => {
      const { copy, source } = await copyWith(blind(family('on delete cascade')), FAMILY);
      await source.load(['parent', 'abc', 1], ['child', 1, 'abc']);
      await source.round(way, [
        ['parent', 'ABC', 1],
        ['-parent', 'Abc'],
        ['-parent', 'abc'],
      ]);
      await source.round(way, [['-parent', 'abc']]);
      await source.round(way, [['-parent', 'ABC ']]);
      const colliding: State[][] = [
        [['parent', 'abc', 2]],
        [
          ['parent', 'abc', 2],
          ['-parent', 'Abc'],
        ],
        [
          ['parent', 'abc', 2],
          ['parent', 'Abc', 3],
          ['-parent', 'ABC'],
        ],
        [
          ['parent', 'new', 2],
          ['parent', 'NEW', 3],
        ],
      ];
      for (const states of colliding)
        await expect(source.round(way, states)).rejects.toMatchObject({ code: 'UNIQUE_CONFLICT' });
      await expect(
        source.round(
          way,
          [
            ['parent', 'abc', 2],
            ['parent', 'ABC', 1],
          ],
          ['parent'],
        ),
      ).rejects.toMatchObject({
        code: 'UNIQUE_CONFLICT',
      });
      expect([await lines(copy, 'parent'), await lines(copy, 'child')]).toEqual([['ABC 1'], ['1 abc']]);
      await source.round(way, [
        ['-parent', 'ABC'],
        ['parent', 'ABC ', 1],
        ['child', 1, 'ABC '],
      ]);
      await source.round(way, [['-parent', 'ABC']]);
      expect([await lines(copy, 'parent'), await lines(copy, 'child')]).toEqual([['ABC  1'], ['1 ABC ']]);
    });

    it('lets no action respell a child that the source has left alone', async () => {
      const { copy, source } = await copyWith(blind(family('on update cascade')), FAMILY);
      await source.load(['parent', 'abc', 1], ['child', 1, 'abc']);
      await source.round(way, [
        ['parent', 'ABC', 1],
        ['-parent', 'abc'],
        ['child', 1, 'ABC'],
      ]);
      const alone = source.round(way, [
        ['parent', 'Abc', 1],
        ['-parent', 'ABC'],
      ]);
      await (isPostgres ? expect(alone).rejects.toMatchObject({ code: 'FOREIGN_KEY_CONFLICT' }) : alone);
      expect(await lines(copy, 'child')).toEqual(['1 ABC']);
    });

    it('keeps the columns and tables that only the copy has', async () => {
      const identity = isPostgres ? 'generated always as identity' : 'auto_increment';
      const { copy, source } = await copyWith(
        `create table item (id int ${identity} primary key, code int not null unique, up int,
          twice int generated always as (code * 2) stored, mine int default 0, foreign key (up) references item (id));
        create table note (item int, foreign key (item) references item (id) on delete cascade);
        create table tag (code int, foreign key (code) references item (code) on update cascade)`,
        ['item(id; code, up, twice, secret)'],
        { copyOf: () => ({ table: 'item', columns: ['code', 'up', 'twice'] }) },
      );
      const item = (id: number, code: number, up: Value = null): State => [
        'item',
        id,
        code,
        up,
        code * 2,
        'x',
      ];
      await source.load();
      await source.round(
        way,
        [item(1, 1), item(2, 2), item(3, 3, 4), item(4, 4, 3), item(5, 5, 5)],
        ['item'],
      );
      await copy.sql(
        'update item set mine = id; insert into note values (1), (2), (3); insert into tag values (5)',
      );
      await source.round(way, [item(5, 6, 5), ['-item', 3], ['-item', 4]]);
      expect(await lines(copy, 'tag')).toEqual(['6']);
      await copy.sql('drop table tag');
      await source.round(way, [item(1, 2), item(2, 1)]);
      expect(await lines(copy, 'item')).toEqual(['1 2 null 4 1', '2 1 null 2 2', '5 6 5 12 5']);
      expect(await lines(copy, 'note')).toEqual(['1', '2']);
    });

    it('checks a key without actions to a unique column', async () => {
      const { copy, source } = await copyWith(
        `create table parent (id varchar(9) primary key, code int not null unique);
        create table child (id int primary key, parent int, foreign key (parent) references parent (code))`,
        FAMILY,
      );
      await source.load(['parent', 'a', 1], ['child', 1, 1]);
      await source.round(way, [
        ['parent', 'a', 2],
        ['child', 1, 2],
      ]);
      await source.round(way, [
        ['-parent', 'a'],
        ['parent', 'b', 2],
      ]);
      for (const state of [
        ['-parent', 'b'],
        ['parent', 'b', 3],
      ] as const)
        await expect(source.round(way, [state])).rejects.toMatchObject({ code: 'FOREIGN_KEY_CONFLICT' });
      expect([await lines(copy, 'parent'), await lines(copy, 'child')]).toEqual([['b 2'], ['1 2']]);
    });

    it('takes a refused round once the copy is migrated', async () => {
      const { copy, source } = await copyWith('create table item (id int primary key, price decimal(5, 1))', [
        'item(id; price)',
      ]);
      await source.load(['item', 1, '1.5']);
      await expect(source.round(way, [['item', 1, '1.25']])).rejects.toMatchObject({
        code: 'VALUE_DOES_NOT_FIT',
      });
      await copy.sql(`alter table item ${isPostgres ? 'alter price type' : 'modify price'} decimal(5, 2)`);
      await source.round(way, [['item', 1, '1.25']]);

      source.migrate('item(id; price, size)');
      await expect(source.round(way, [['item', 1, '1.25', 7]])).rejects.toMatchObject({
        code: 'COLUMN_MISSING',
      });
      await copy.sql('alter table item add size int');
      await source.round(way, [['item', 1, '1.25', 7]]);
      expect(await lines(copy, 'item')).toEqual(['1 1.25 7']);

      // Both sides are migrated before the round, so nothing is refused.
      await copy.sql(`alter table item ${isPostgres ? 'alter price type' : 'modify price'} decimal(5, 3)`);
      await source.round(way, [['item', 2, '1.125', 8]], ['item']);
      expect(await lines(copy, 'item')).toEqual(['2 1.125 8']);
    });

    it('frees unique values by deleting rows that tables of its own refer to', async () => {
      const { copy, source } = await copyWith(
        `create table node (id int primary key, up int not null, foreign key (up) references node (id));
        create table item (id int primary key, code int not null unique);
        create table note (node int, code int, foreign key (node) references node (id) on delete cascade,
          foreign key (code) references item (code) on delete cascade on update cascade)`,
        ['node(id; up)', 'item(id; code)'],
      );
      await source.load(
        ['node', 1, 1],
        ['node', 2, 1],
        ['node', 3, 2],
        ['node', 4, 3],
        ['item', 1, 1],
        ['item', 2, 2],
      );
      await copy.sql('insert into note values (1, 2), (3, 2)');
      await source.round(way, [
        ['-node', 2],
        ['-node', 3],
        ['-node', 4],
        ['-item', 1],
        ['item', 2, 1],
      ]);
      const tables = ['node', 'item', 'note'].map((table) => lines(copy, table));
      expect(await Promise.all(tables)).toEqual([['1 1'], ['2 1'], ['1 1']]);
    });

    it('goes on when the source deletes a row whose key the copy cannot hold', async () => {
      const { copy, source } = await copyWith(
        `create table item (id varchar(3) ${isPostgres ? '' : 'character set latin1'} primary key)`,
        ['item(id)'],
      );
      const unfit = ['long', isPostgres ? '\0' : '😀'];
      await source.load(['item', 'a'], ['item', 'lon'], ['item', '?']);
      for (const id of unfit)
        await expect(source.round(way, [['item', id]])).rejects.toMatchObject({ code: 'WRITE_REFUSED' });
      await source.round(
        way,
        [...unfit, 'a'].map((id) => ['-item', id]),
      );
      expect(await lines(copy, 'item')).toEqual(['?', 'lon']);
    });

    it('notices a cascade that the copy has gained meanwhile', async () => {
      const { copy, source } = await copyWith(family('').replace(/, foreign key.*/, ')'), FAMILY);
      await source.load(['parent', 'a', 1], ['child', 1, 'a']);
      await source.round(way, [['-parent', 'b']]);
      await copy.sql('alter table child add foreign key (parent) references parent (id) on delete cascade');
      await expect(source.round(way, [['-parent', 'a']])).rejects.toMatchObject({
        code: 'FOREIGN_KEY_CONFLICT',
      });
      expect(await lines(copy, 'child')).toEqual(['1 a']);
    });
  });

  it.each([
    ['a unique column', 'foreign key (parent) references parent (code) on update cascade'],
    ['a unique column', 'foreign key (parent) references parent (code) on delete set null'],
    ['a table between followed ones', 'foreign key (parent) references own (id) on delete cascade'],
    ['a column of its own', 'foreign key (mine) references parent (id) on delete cascade'],
  ])('refuses actions through %s before the first row: %s', async (_, key) => {
    const { copy, source } = await copyWith(
      `create table parent (id int primary key, code int not null unique);
      create table own (id int primary key, foreign key (id) references parent (id) on delete cascade);
      create table child (id int primary key, parent int, mine int, constraint risky ${key})`,
      FAMILY,
    );
    await expect(source.load(['parent', 1, 1])).rejects.toThrow(
      /^KEY_UNSUITABLE: foreign key risky of .child./,
    );
    expect(await lines(copy, 'parent')).toEqual([]);
  });

  it.each<Way>(['lone', 'parts'])('finds rows by keys of many types, from a round in %s', async (way) => {
    const types = isPostgres
      ? ['bytea', 'numeric', 'timestamptz', 'time(3)', 'bit(3)', 'numeric(20)', 'date']
      : ['varbinary(4)', 'decimal(5, 2)', 'timestamp(3)', 'time(3)', 'bit(3)', 'bigint unsigned', 'date'];
    const values = [
      ['\\x00ff', '\\x00ff'],
      ['1.50', '1.5'],
      ['2020-01-02 03:04:05.600+00', '2020-01-02 03:04:05.6'],
      ['03:04:05.000', '03:04:05'],
      ['101', '101'],
      ['18446744073709551615', '18446744073709551615'],
      ['2020-01-02', '2020-01-02'],
    ];
    const names = types.map((_, at) => `t${at}`);
    const ddl = types.map((type, at) => `create table t${at} (id ${type} not null primary key, n int)`);
    const { copy, to } = await copyWith(ddl.join(';'), []);
    const tables = names.map((name) => tableOf(`${name}(id; n)`));
    for (const n of ['1', '2', undefined]) {
      const changes = values.map(([id, key = ''], at) => ({
        table: `t${at}`,
        key,
        version: undefined,
        row: n === undefined ? n : { id, n },
      }));
      const batch: Batch = { log: 'changes', states: { whole: [] }, tables, changes, position: String(n) };
      const after = await to.position('shop');
      await (way === 'lone'
        ? to.receive('shop', batch, after)
        : to.receiveWhole?.('shop', Readable.from([batch]), after));
      for (const name of names)
        expect(await lines(copy, name, 'n'), name).toEqual(n === undefined ? [] : [n]);
      if (n !== undefined) expect(await lines(copy, 't1', 'id')).toEqual(['1.50']);
    }
  });

  it('refuses a key whose spaces the copy would drop', async () => {
    const { copy, source } = await copyWith('create table item (id char(9) primary key)', ['item(id)']);
    await source.load(['item', 'a']);
    await source.round('lone', [['-item', 'a ']]);
    await expect(source.round('lone', [['item', 'b ']])).rejects.toMatchObject({ code: 'KEY_UNSUITABLE' });
    expect(await lines(copy, 'item', 'rtrim(id)')).toEqual(['a']);
  });

  it('refuses a round that does not follow the saved position', async () => {
    const { to, source } = await copyWith('create table item (id int primary key)', ['item(id)']);
    await source.load();
    const empty = (position: string): Batch => ({
      log: 'changes',
      states: { whole: [] },
      tables: [],
      changes: [],
      position,
    });
    await to.receive('shop', { ...empty('a'), history: 'server 1' }, await to.position('shop'));
    await expect(to.receive('shop', empty('b'), 'A')).rejects.toMatchObject({ code: 'SYNC_OVERTAKEN' });
    expect([await to.position('shop'), await to.history?.('shop')]).toEqual(['a', 'server 1']);
  });

  it('costs by the changed rows, beside any number of idle tables and rows', async () => {
    await using counted = await countedDatabase(isPostgres ? postgres : { url: await service('mysql') });
    await counted.run(...family('on delete cascade').split(';'));
    if (isPostgres) await counted.run('create index on child (parent)');
    const source = sender(sqlTables({ db: counted.db }), ...FAMILY);
    const ids = Array.from({ length: 10_000 }, (_, id) => id);
    await source.load(
      ...ids.map((id): State => ['parent', `p${id}`, id]),
      ...ids.map((id): State => ['child', id, `p${id}`]),
    );
    await counted.run(`analyze ${isPostgres ? '' : 'table'} parent, child`);
    const costs = async (id: number) => {
      const rounds: [Way, State[]][] = [
        ['lone', [['parent', `p${id}`, -id]]],
        [
          'lone',
          [
            ['-parent', `p${id}`],
            ['-child', id],
          ],
        ],
        [
          'lone',
          [
            ['parent', `p${id + 1}`, id + 2],
            ['parent', `p${id + 2}`, id + 1],
          ],
        ],
        [
          'parts',
          [
            ['-parent', `p${id + 3}`],
            ['child', id + 3, 'p0'],
            ['-child', id + 4],
          ],
        ],
      ];
      await source.round('lone', [['-child', -1]]);
      const found = [];
      for (const [way, states] of rounds) found.push(await counted.costOf(() => source.round(way, states)));
      return found;
    };
    await costs(10);
    const few = await costs(20);
    for (const { reads } of few) expect(reads).toBeLessThan(5_000);

    const idle = ids.slice(0, 20).map((id) => `idle${id}`);
    await counted.run(...idle.map((name) => `create table ${name} (id int primary key)`));
    source.migrate(...FAMILY, ...idle.map((name) => `${name}(id)`));
    expect((await costs(30)).map(({ statements }) => statements)).toEqual(
      few.map(({ statements }) => statements),
    );
  });

  const seeds = Array.from({ length: Number(process.env['STATE_SEEDS'] ?? 4) }, (_, seed) => seed + 1);
  it.each(seeds)('has exactly the states of random rounds, seed %i', async (seed) => {
    const random = seededRandom(seed);
    const pick = <T>(values: readonly T[]) => values[Math.floor(random() * values.length)] as T;
    const action = (...more: string[]) => pick(['restrict', 'no action', 'cascade', ...more]);
    const actions = (...more: string[]) => `on delete ${action(...more)} on update ${action(...more)}`;
    const { copy, source } = await copyWith(
      `create table team (id varchar(9) primary key, code int not null unique, captain int);
      create table person (id int primary key, team varchar(9), boss int, mail int unique, mine int,
        foreign key (team) references team (id) ${actions('set null')}, foreign key (boss) references person (id) ${actions('set null')});
      create table badge (a int, b int, primary key (a, b), foreign key (a) references person (id) ${actions()});
      create table stamp (a int, b int, c int, primary key (a, b, c), foreign key (a, b) references badge (a, b) ${actions()});
      create table note (person int, ${seed % 2 === 0 ? 'foreign key (person) references person (id) on delete cascade' : 'other int'});
      alter table team add foreign key (captain) references person (id) ${actions('set null')}`,
      ['team(id; code, captain)', 'person(id; team, boss, mail)', 'badge(a, b)', 'stamp(a, b, c)'],
    );
    const KEYS = { team: 1, person: 1, badge: 2, stamp: 3 };
    const numbers = [1, 2, 3, 4, 5, 6];
    const shuffled = <T>(values: readonly T[]) =>
      values
        .map((value) => ({ value, place: random() }))
        .sort((a, b) => a.place - b.place)
        .map(({ value }) => value);
    const keyOf = ([table, ...values]: State) =>
      JSON.stringify([table, ...values.slice(0, KEYS[table as 'team'])]);

    /** A state whose keys hold, in which rows often stay as they were. */
    function nextState(last: ReadonlyMap<string, State>): Map<string, State> {
      const stays = pick([0.3, 0.9, 0.97]);
      const has = (...key: State) => random() < (last.has(JSON.stringify(key)) ? stays : 1 - stays / 1.1);
      const teams = ['a', 'b', 'c'].filter((id) => has('team', id));
      const people = numbers.filter((id) => has('person', id));
      const value = (table: string, id: Value, at: number, allowed: readonly Value[]) => {
        const old = last.get(JSON.stringify([table, id]))?.[at];
        return old !== undefined && allowed.includes(old) && random() < stays ? old : pick(allowed);
      };
      const unique = (table: string, id: Value, at: number, free: Value[]) =>
        free.splice(free.indexOf(value(table, id, at, free)), 1)[0] ?? null;
      const [codes, mails] = [numbers.slice(0, 3), [...numbers, null]];
      const badges = people.flatMap((a) => [1, 2].filter((b) => has('badge', a, b)).map((b) => [a, b]));
      const rows = [
        ...teams.map((id): State => [
          'team',
          id,
          unique('team', id, 2, codes),
          value('team', id, 3, [...people, null]),
        ]),
        ...people.map((id): State => [
          'person',
          id,
          value('person', id, 2, [...teams, null]),
          value('person', id, 3, [...people, null]),
          unique('person', id, 4, mails),
        ]),
        ...badges.map((key): State => ['badge', ...key]),
        ...badges.filter((key) => has('stamp', ...key, 1)).map((key): State => ['stamp', ...key, 1]),
      ];
      return new Map(rows.map((row) => [keyOf(row), row]));
    }
    const parentsOf = ([table, a = null, b = null, c = null]: State): State[] => {
      if (table === 'team') return [['person', c]];
      if (table === 'person')
        return [
          ['team', b],
          ['person', c],
        ];
      return [table === 'badge' ? ['person', a] : ['badge', a, b]];
    };

    let state = new Map<string, State>();
    const seen = new Set<string>();
    await source.load();
    for (let round = 0; round < 25; round++) {
      const next = nextState(state);
      if (random() < 0.25) next.delete(pick([...next.keys()]));
      const hasOrphan = [...next.values()]
        .flatMap(parentsOf)
        .some((key) => key[1] !== null && !next.has(keyOf(key)));
      const whole = Object.keys(KEYS).filter(() => random() < 0.08);
      for (const key of next.keys()) seen.add(key);
      const states = shuffled([...seen]).flatMap((key): State[] => {
        const [table, ...values] = JSON.parse(key) as State;
        const isSent = whole.includes(table)
          ? next.has(key)
          : String(state.get(key)) !== String(next.get(key)) || random() < 0.2;
        return isSent ? [next.get(key) ?? [`-${table}`, ...values]] : [];
      });
      const sent = source.round(pick<Way>(['lone', 'lone', 'parts']), states, whole);
      await (hasOrphan ? expect(sent).rejects.toMatchObject({ code: 'FOREIGN_KEY_CONFLICT' }) : sent);
      const last = state;
      if (!hasOrphan) state = next;

      const rowsOf = (table: string) => [...state.values()].filter(([name]) => name === table);
      for (const table of Object.keys(KEYS))
        expect(
          await lines(copy, table, table === 'person' ? 'id, team, boss, mail' : '*'),
          `round ${round}`,
        ).toEqual(
          rowsOf(table)
            .map(([, ...values]) => values.map(String).join(' '))
            .sort(),
        );
      const stayed = rowsOf('person')
        .filter((row) => last.has(keyOf(row)))
        .map(([, id]) => String(id))
        .sort();
      expect(await lines(copy, 'person where mine = 1', 'id')).toEqual(stayed);
      if (seed % 2 === 0) expect(await lines(copy, 'note')).toEqual(stayed);
      await copy.sql(
        'update person set mine = 1; delete from note; insert into note (person) select id from person',
      );
    }
  });
});

it('gives a lone round the deadline of a load when it has to be merged', async () => {
  const copy = await postgresOn(postgres);
  await copy.sql('create table item (id int primary key, code int unique)');
  const source = sender(sqlTables({ db: copy.db, allowTriggers: true }), 'item(id; code)');
  await source.load(['item', 1, 1], ['item', 2, 2]);
  // Only the merge deletes rows, when it makes room for the swapped values.
  await copy.sql(`create function slow() returns trigger language plpgsql as 'begin perform pg_sleep(1); return old; end';
    create trigger slow before delete on item for each row execute function slow()`);
  await source.round(
    'lone',
    [
      ['item', 1, 2],
      ['item', 2, 1],
    ],
    [],
    1_500,
  );
  expect(await lines(copy, 'item')).toEqual(['1 2', '2 1']);
});

it('needs no special right to shift the unique values of parents in PostgreSQL', async () => {
  const copy = await postgresOn(postgres);
  await copy.sql(`create table parent (id int primary key, code int not null unique);
    create table child (id int primary key, parent int references parent on delete cascade);
    create role plain login password 'plain'; grant select, insert, update, delete on all tables in schema public to plain`);
  const { db } = postgresAt(Object.assign(new URL(copy.url), { username: 'plain', password: 'plain' }).href);
  const source = sender(sqlTables({ db }), 'parent(id; code)', 'child(id; parent)');
  const ids = [1, 2, 3, 4];
  await source.load(
    ...ids.map((id): State => ['parent', id, id]),
    ...ids.map((id): State => ['child', id, id]),
  );
  await source.round('lone', [
    ['parent', 1, 2],
    ['parent', 2, 3],
    ['-parent', 3],
    ['child', 3, 1],
  ]);
  expect(await lines(copy, 'parent')).toEqual(['1 2', '2 3', '4 4']);
  expect(await lines(copy, 'child')).toEqual(['1 1', '2 2', '3 1', '4 4']);
});
