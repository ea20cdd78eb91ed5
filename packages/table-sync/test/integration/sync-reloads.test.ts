// @tier slow
// Copies through migrations: single tables are loaded again and merged, while the others stream.
import {
  type ChangeBatch,
  type Conflict,
  pgTablesSource,
  type PgTablesSourceOptions,
  sqlTable,
  sqlTables,
  startSync,
  type SyncSource,
} from '@quorate/table-sync';
import { main } from '@quorate/table-sync/cli';
import { deferred } from '@quorate/runtime';
import type { SqlRow } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import { isolated, startPostgres, startStandby } from '@quorate/testing';
import pg from 'pg';
import { afterAll, describe, expect, it, onTestFinished } from 'vitest';
import { planOf } from '../fuzz/sync-plan.js';
import { play, shrink } from '../fuzz/sync-run.js';
import { follow, logOf, mysql, type Place, postgresAt, postgresOn } from './sync-support.js';

const [origin, elsewhere] = await Promise.all([
  isolated('postgres', { settings: { max_replication_slots: '40' } }),
  isolated('postgres'),
]);
afterAll(() => Promise.all([origin.stop(), elsewhere.stop()]));

const rowsOf = async ({ sql }: Place, table: string) =>
  (await sql(`select * from ${table}`)).map(String).sort();

/** A source and a copy with the same tables, and a run between them that can be started again. */
async function pair(
  schema: string,
  rows: string,
  target: () => Promise<Place> = () => postgresOn(elsewhere),
) {
  const [source, copy] = await Promise.all([postgresOn(origin), target()]);
  await Promise.all([
    source.sql(`drop table sync_position, quorate_migration; ${schema}; ${rows}`),
    copy.sql(schema),
  ]);
  const reports: string[] = [];
  const log = { ...logOf(source), onError: ({ message }: Error) => void reports.push(message) };
  const equal = async (...tables: string[]) => {
    for (const table of tables)
      await expect.poll(() => rowsOf(copy, table), { message: table }).toEqual(await rowsOf(source, table));
  };
  return {
    source,
    copy,
    log,
    reports,
    equal,
    /** The tables of each reload that has begun. */
    reloads: () => reports.flatMap((report) => /a reload of (.*) begins/.exec(report)?.[1] ?? []),
    catchUp: async (to = sqlTables({ db: copy.db })) => {
      const run = follow(source, to, log);
      await run.caughtUp();
      await run.stop();
    },
    start: (more: Partial<PgTablesSourceOptions> = {}, wrap = (from: SyncSource<SqlRow>) => from) => {
      const from = wrap(pgTablesSource({ ...log, ...more }));
      const sync = startSync({ name: log.slot, from, to: sqlTables({ db: copy.db }), onError: log.onError });
      onTestFinished(() => sync.close({ drainMs: 0 }));
      return sync;
    },
  };
}

/** Runs `before` for each batch on its way to the target. */
const watching =
  (before: (batch: ChangeBatch<SqlRow>) => unknown) =>
  (from: SyncSource<SqlRow>): SyncSource<SqlRow> => ({
    async *collect(...args) {
      for await (const batch of from.collect(...args)) {
        await before(batch);
        yield batch;
      }
    },
  });

async function session({ url }: Pick<Place, 'url'>): Promise<pg.Client> {
  const client = new pg.Client(url).on('error', () => {});
  await client.connect();
  onTestFinished(() => client.end());
  return client;
}

it('loads anew when the server cannot decode its log', async () => {
  const { source, reports, equal, catchUp, start } = await pair(
    'create table item (id int primary key, n int)',
    'create publication p for table item',
  );
  await catchUp();
  // The plugin refuses a change from a time at which the publication had another name. PostgreSQL 18 skips it.
  await source.sql('alter publication p rename to away');
  await source.sql('insert into item values (1, 1)');
  await source.sql('alter publication away rename to p');
  start();
  await equal('item');
  const isRefused = Number(String(await source.sql('show server_version_num'))) < 180_000;
  expect(reports.join()).toContain(isRefused ? 'cannot decode' : 'a reload of item');
});

describe('the generator', () => {
  // With seeds 1051 and 10026, a stream starts before a partitioned table was altered. With 10239 it starts
  // before a table with large values was rewritten.
  it.each([1, 2, 1051, 10026, 10239])('finds the copy equal to its source with seed %i', async (seed) => {
    expect(
      await play({ source: origin, copy: elsewhere }, planOf(seed, { plain: seed !== 1 }), 60_000),
    ).toMatchObject({
      failure: undefined,
    });
  });

  it('finds it equal on PostgreSQL 18, after a `not valid` constraint and rewritten tables', async () => {
    await using source = await startPostgres({ recent: true });
    await using copy = await startPostgres({ recent: true });
    const { failure, reports } = await play({ source, copy }, planOf(7761059), 60_000);
    expect(failure).toBeUndefined();
    expect(reports).toContainEqual(expect.stringMatching(/WRITE_REFUSED.*"spare"/));
    // Streams start before a column got another type.
    for (const seed of [7761142, 7761148]) {
      const outcome = await play({ source, copy }, planOf(seed), 60_000);
      expect(outcome.failure).toBeUndefined();
      expect(outcome.reports.join()).not.toContain('cannot decode');
    }
  });

  it('draws every kind of table, key, migration and fault', () => {
    const drawn = JSON.stringify(Array.from({ length: 60 }, (_, seed) => planOf(seed)));
    const actions = ['cascade', 'set null', 'set default', 'restrict', 'no action'];
    const kinds = [
      ...actions.flatMap((action) => [`on delete ${action}`, `on update ${action}`, `"action":"${action}"`]),
      ...['initially deferred', 'primary key \\(tag', 'replica identity full', 'partition by', 'string_agg'],
      ...[
        'for all tables',
        't\\d \\(id, [^)]*\\)[^"]*publish_via',
        'where \\(id <=',
        'set unlogged',
        'drop table t',
      ],
      ...[
        'add c',
        'drop c',
        'rename c',
        'type bigint',
        'using',
        'attach partition',
        'truncate',
        'vacuum full',
      ],
      ...[
        '"kill","side":"source"',
        '"kill","side":"copy"',
        '"cut"',
        '"stop"',
        'lose slot',
        'damage',
        'provoke',
      ],
      ...['"direct"', '"read"', '"remote"'],
    ];
    expect(kinds.filter((kind) => !new RegExp(kind).test(drawn))).toEqual([]);
  });

  it('shrinks a plan to the steps that make it fail', async () => {
    const plan = planOf(1, { plain: true });
    const needed = plan.steps.filter((_, index) => index === 1 || index === 6);
    const smallest = await shrink(plan, ({ steps }) =>
      Promise.resolve(needed.every((step) => steps.includes(step))),
    );
    expect(smallest.steps).toEqual(needed);
  });
});

it('refuses to replace the rows of a table without a key to which other rows refer', async () => {
  const { source, copy, catchUp } = await pair(
    'create table tag (name text unique, weight int); alter table tag replica identity full',
    `insert into tag values ('new', 1); create publication p for table tag`,
  );
  await catchUp();
  await copy.sql(
    `create table label (tag text references tag (name) on delete cascade); insert into label values ('new')`,
  );
  await source.sql('alter table tag alter weight type int using weight + 1');
  await expect(catchUp()).rejects.toThrow(/TABLE_REFERENCED/);
  expect(await rowsOf(copy, 'label')).toEqual(['new']);
});

describe.each([
  ['PostgreSQL', () => postgresOn(elsewhere)],
  ['MySQL', mysql],
])('into %s', (_, target) => {
  it('a new load keeps the rows that refer to the copy, and its own columns', async () => {
    const { source, copy, log, catchUp, equal, reloads } = await pair(
      `create table product (id int primary key, code int unique); create table note (n int);
       create table part (id int primary key, whole int, foreign key (whole) references part (id))`,
      `insert into product select n, n from generate_series(1, 4) n; insert into note values (1), (1), (2);
       insert into part values (1, null), (2, 1); create publication p for table product, note, part`,
      target,
    );
    await catchUp();
    await copy.sql(`alter table product add mine int; update product set mine = id;
      create table review (product int, foreign key (product) references product (id) on delete cascade);
      create table stock (product int, foreign key (product) references product (id));
      insert into review select id from product; insert into stock values (1)`);
    // Each row takes the unique value of the next.
    await source.sql('alter table product alter code type int using code + 1');
    await catchUp();
    expect([reloads(), await rowsOf(copy, 'product')]).toEqual([
      ['product'],
      ['1,2,1', '2,3,2', '3,4,3', '4,5,4'],
    ]);

    await source.sql(`select pg_drop_replication_slot('${log.slot}')`);
    await source.sql(`delete from product where id = 4; truncate note, part; insert into note values (1), (3), (3);
      insert into part values (3, 4), (4, null)`);
    await catchUp();
    await equal('note', 'part');
    expect([await rowsOf(copy, 'review'), await rowsOf(copy, 'stock')]).toEqual([['1', '2', '3'], ['1']]);
  });

  it.each([
    'update item set n = 9 where id = 1',
    'delete from item where id = 1',
    'insert into item values (3, 9)',
  ])('`%s` shows that the copy is wrong, and repairs that table', async (statement) => {
    const { source, copy, log, equal, reports, reloads } = await pair(
      'create table item (id int primary key, n int); create table other (id int primary key)',
      'insert into item values (1, 1), (2, 2); create publication p for table item, other',
      target,
    );
    const conflicts: Conflict<SqlRow>[] = [];
    const run = follow(source, sqlTables({ db: copy.db }), log, { onConflict: (one) => conflicts.push(one) });
    await run.caughtUp();
    await copy.sql('delete from item; insert into item values (3, 3)');
    await source.sql(statement);
    await equal('item');
    expect([reloads(), conflicts.length]).toEqual([['item'], 1]);
    expect(reports.join()).toMatch(/COPY_OUTDATED: the source \w+ row/);
  });
});

it('values follow a new type, whichever side is migrated first', async () => {
  const { source, copy, start, equal, reports } = await pair(
    'create table t (id int primary key, a int, b int)',
    'insert into t values (1, 1, 1); create publication p for table t',
  );
  const sync = start();
  await equal('t');
  for (const { sql } of [copy, source]) await sql('alter table t alter a type text');
  await source.sql(`insert into t values (2, '01067', 2)`);
  await equal('t');

  await source.sql(`alter table t alter b type text; insert into t values (3, '', '007')`);
  await expect.poll(() => reports.join()).toMatch(/VALUE_DOES_NOT_FIT: column b of row "3"/);
  expect(await copy.sql('select b from t where id = 3')).toEqual([]);
  await sync.close();
  await copy.sql('alter table t alter b type text');
  start();
  await source.sql('insert into t values (4)');
  await equal('t');

  const table = sqlTable({ db: copy.db, table: 'events' });
  const write = (id: number, zip: string) =>
    table.apply([{ key: String(id), version: undefined, row: { zip } }]);
  await copy.sql('create table events (id int primary key, zip int)');
  await write(1, '10115');
  await copy.sql('alter table events alter zip type text');
  await write(2, '01067');
  expect(await rowsOf(copy, 'events')).toEqual(['1,10115', '2,01067']);
});

it.each([
  ['table t, u', 'alter publication p drop table t', 'alter publication p add table t', 't'],
  [
    'table t, u',
    `alter publication p set (publish = 'update')`,
    `alter publication p set (publish = 'insert, update, delete, truncate')`,
    't, u',
  ],
  ['all tables', 'alter table t set unlogged', 'alter table t set logged', 't'],
  [
    'tables in schema public',
    'create schema s; alter table t set schema s',
    'alter table s.t set schema public',
    't',
  ],
  [
    'table t, u',
    'alter table t rename to away; create view t as table away',
    'drop view t; alter table away rename to t',
    't',
  ],
])('with %s, rows arrive that were written after `%s`', async (published, leave, join, reloaded) => {
  const { source, catchUp, equal, reloads } = await pair(
    'create table t (id int primary key, s text); create table u (id int primary key, s text)',
    `create publication p for ${published}`,
  );
  await catchUp();
  for (const statement of [
    leave,
    `set search_path = s, public; insert into t values (1); reset search_path`,
    join,
    'vacuum full u',
    'truncate u',
  ])
    await source.sql(statement);
  await catchUp();
  await equal('t');
  expect(reloads()).toEqual([reloaded]);
});

it('a change of an outdated table that breaks a deferred key is left to the reload', async () => {
  const { source, catchUp, equal } = await pair(
    'create table t (id int primary key, parent int references t initially deferred)',
    'create publication p for table t',
  );
  await catchUp();
  await source.sql('alter publication p drop table t; insert into t values (1)');
  await source.sql('alter publication p add table t');
  await source.sql('insert into t values (2, 1)');
  await catchUp();
  await equal('t');
});

it('updates of a table whose keys are in its partitions are refused, and arrive after the cure', async () => {
  const { source, copy, catchUp, equal } = await pair(
    `create table t (id int, day int, n int) partition by range (day); create table part partition of t default;
     alter table part add primary key (id)`,
    'insert into t values (1, 1, 1), (2, 1, 1); create publication p for table t with (publish_via_partition_root)',
  );
  await catchUp();
  await source.sql('update t set n = 2 where id = 1; delete from t where id = 2');
  await expect(catchUp()).rejects.toThrow(/KEY_UNSUITABLE.*replica identity full/);
  expect(await rowsOf(copy, 't')).toEqual(['1,1,1', '2,1,1']);
  await source.sql(
    'alter table t replica identity full; alter table part replica identity full; update t set n = 3',
  );
  await catchUp();
  await equal('t');
});

it('during a reload the other tables stream and are not locked, and only rows that differ are written', async () => {
  const { source, copy, start, catchUp, equal, reloads } = await pair(
    `create table customer (id int primary key, name varchar(5));
     create table orders (id int primary key, customer int references customer)`,
    `insert into customer select generate_series(1, 60); insert into orders select n, n from generate_series(1, 60) n;
     create publication p for table customer, orders`,
  );
  await catchUp();
  const versions = () => copy.sql('select distinct xmin::text from customer where id between 2 and 60');
  const before = await versions();
  await source.sql('alter table customer alter name type varchar(4)');
  const seen: unknown[] = [];
  let [steps, ordersAtEnd] = [0, 0];
  const sync = start(
    { maxChanges: 2 },
    watching(async ({ reload }) => {
      if (reload?.step === 'end') ordersAtEnd = (await copy.sql('select from orders')).length;
      if (reload?.step !== 'rows' || ++steps !== 2) return;
      seen.push(sync.health().tables);
      await source.sql(`lock table orders nowait; insert into customer values (61); insert into orders values (61, 61);
        update customer set name = 'new' where id = 1`);
    }),
  );
  await expect.poll(() => ordersAtEnd).toBe(61);
  await expect.poll(() => sync.health().tables?.[0]?.state).toBe('streaming');
  await equal('customer', 'orders');
  expect(seen).toMatchObject([
    [
      { table: 'customer', state: 'loading', rows: 4 },
      { table: 'orders', state: 'streaming' },
    ],
  ]);
  expect([reloads(), await versions()]).toEqual([['customer'], before]);
});

it('a reload gives way to a migration behind which the stream waits to read the catalog', async () => {
  // To show a row filter, the server locks its table. From PostgreSQL 16 on, it locks every published table.
  const { source, start, catchUp, equal, reports } = await pair(
    'create table t (id int primary key, name varchar(5)); create table other (id int primary key)',
    'insert into t select generate_series(1, 600); create publication p for table t where (id > 0), other',
  );
  await catchUp();
  await source.sql('alter table t alter name type varchar(4)');
  let migration: Promise<unknown> | undefined;
  let isMigrated = false;
  start(
    { maxChanges: 2 },
    watching(async ({ reload }) => {
      if (reload?.step !== 'rows' || migration !== undefined) return;
      migration = source.sql('vacuum full t').then(() => (isMigrated = true));
      await expect.poll(() => source.sql('select from pg_locks where not granted')).toHaveLength(1);
      await source.sql('alter table other add n int; insert into other values (1); alter table other drop n');
    }),
  );
  await expect.poll(() => isMigrated).toBe(true);
  await source.sql(`update t set name = 'new'`);
  await equal('t', 'other');
  expect(reports.join()).toContain('it gave way to a statement');
});

it('a load gives way to a migration of its table, and begins again for a table that was rewritten before its turn', async () => {
  const { source, copy, start, equal, reports } = await pair(
    'create table a (id int primary key); create table b (id int primary key, n int)',
    'insert into a select generate_series(1, 2000); insert into b values (1, 1); create publication p for table a, b',
  );
  let migration: Promise<unknown> | undefined;
  let isMigrated = false;
  start(
    { maxChanges: 200 },
    watching(async ({ log }) => {
      migration ??= source.sql('alter table a alter id set default 1').then(() => (isMigrated = true));
      if (log !== 'rows' || reports.join().includes('before its rows')) return;
      if (isMigrated) await source.sql('alter table b alter n type int using n + 1');
      else await copy.sql('select pg_sleep(0.3)');
    }),
  );
  await expect
    .poll(() => reports.join())
    .toMatch(/gave way.* on a.*table b was altered or truncated before its rows/s);
  await equal('a', 'b');
});

it('a reload that waits for an open transaction says so, and the other tables go on', async () => {
  const { source, start, catchUp, equal, reports } = await pair(
    'create table t (id int primary key, n int); create table u (id int primary key)',
    'insert into t values (1, 1); create publication p for table t, u',
  );
  await catchUp();
  const open = await session(origin);
  await open.query('begin');
  const { rows } = await open.query<{ pid: number }>('select pg_backend_pid() as pid, txid_current()');
  await source.sql('alter table t alter n type int using 2; insert into u values (1)');
  const sync = start({ timeoutMs: 2_000 });
  await equal('u');
  const waitingFor = `the open transaction of process ${rows[0]?.pid} in database postgres`;
  await expect
    .poll(() => sync.health())
    .toMatchObject({
      status: expect.not.stringMatching('working'),
      tables: [
        { table: 't', state: 'waiting', waitingFor },
        { table: 'u', state: 'streaming' },
      ],
    });
  expect(reports.join()).toContain('LOAD_WAITS');
  await open.query('rollback');
  await equal('t');
  await expect.poll(() => sync.health()).toMatchObject({ status: 'working', lagMs: 0 });
});

it('a target with one connection gets a whole load in the place of a reload', async () => {
  const { source, copy, log, catchUp, equal, reports } = await pair(
    'create table t (id int primary key, n int); create table u (id serial primary key)',
    'insert into t select n, n from generate_series(1, 50) n; create publication p for table t, u',
  );
  await catchUp();
  await source.sql('alter table t alter n type int using 0');
  const pool = new pg.Pool({ connectionString: copy.url, max: 1 }).on('error', () => {});
  onTestFinished(() => pool.end());
  const write = watching(
    ({ reload }) => reload?.step === 'rows' && source.sql('insert into u default values'),
  );
  const from = write(pgTablesSource({ ...log, maxChanges: 2 }));
  const sync = startSync({
    name: log.slot,
    from,
    to: sqlTables({ db: pgDatabase(pool) }),
    timeoutMs: 2_000,
    onError: log.onError,
  });
  onTestFinished(() => sync.close({ drainMs: 0 }));
  await equal('t');
  await equal('u');
  expect(reports.join()).toContain('a new copy begins');
});

it.each(['changes', 'a reload'])(
  'a target that fails over to a standby that lacks %s is noticed once, and repaired',
  async (what) => {
    const { source, copy, log, catchUp, reports } = await pair(
      'create table t (id int primary key, n int)',
      'insert into t values (1, 1); create publication p for table t',
    );
    await catchUp();
    await using standby = await startStandby(elsewhere);
    const promoted = postgresAt(Object.assign(new URL(copy.url), { port: standby.port }).href);
    await promoted.sql('select pg_promote()');
    let primary = copy.db;
    const db: typeof primary = {
      dialect: 'postgres',
      query: (...args) => primary.query(...args),
      session: (...args) => primary.session(...args),
      transaction: (...args) => primary.transaction(...args),
    };
    const stored = deferred();
    await source.sql(
      what === 'changes' ? 'insert into t values (2, 2)' : 'alter table t alter n type int using 5',
    );
    const sync = startSync({
      name: log.slot,
      from: pgTablesSource(log),
      to: sqlTables({ db }),
      onError: log.onError,
      onProgress: ({ received }) => {
        if (received > 0) stored.resolve();
      },
    });
    onTestFinished(() => sync.close({ drainMs: 0 }));
    await stored.promise;
    await expect.poll(() => rowsOf(copy, 't')).toEqual(await rowsOf(source, 't'));
    primary = promoted.db;
    await source.sql('insert into t values (3, 3)');
    await expect.poll(() => rowsOf(promoted, 't')).toEqual(await rowsOf(source, 't'));
    expect(reports.filter((report) => report.includes('SYNC_OVERTAKEN'))).toHaveLength(1);
  },
);

describe('the command', () => {
  async function sync(source: Place, copy: Place, slot: string, flag: string) {
    const [out, errors] = [[] as string[], [] as string[]];
    const args = [
      'sync',
      '--from',
      source.url,
      '--to',
      copy.url,
      '--follow',
      slot,
      '--publication',
      'p',
      flag,
    ];
    const code = await main(args, {
      out: (line) => void out.push(line),
      error: (line) => void errors.push(line),
    });
    return { code, out: out.join('\n'), errors: errors.join('\n') };
  }

  it.each([
    ['PostgreSQL', () => postgresOn(elsewhere)],
    ['MySQL', mysql],
  ])('prints tables for %s that take the rows, and ends the copy', async (_, target) => {
    const { source, copy, log } = await pair(
      'select 1',
      `create schema shop; create type shop.mood as enum ('it''s', 'b'); create domain cents as numeric(8, 2);
       create table shop."Item" (name text, id serial, moods shop.mood[], price cents, at timestamptz, secret text,
         twice int generated always as (2 * id) stored, primary key (name, id));
       insert into shop."Item" values ('a', 1, '{b}', 1.5, now(), 's'), ('A', 1, null, null, null, 's');
       create publication p for table shop."Item" (name, id, moods, price, at)`,
      target,
    );
    const { code, out } = await sync(source, copy, log.slot, '--prepare');
    expect([code, out]).toEqual([0, expect.not.stringContaining('secret')]);
    await copy.sql(out.replace(/;$/, ''));
    const run = follow(source, sqlTables({ db: copy.db }), log);
    await run.caughtUp();
    const table = copy.db.dialect === 'mysql' ? 'Item' : 'shop."Item"';
    expect(await copy.sql(`select name, concat(moods), price from ${table} where price > 0`)).toEqual([
      ['a', '{b}', '1.50'],
    ]);
    expect(await sync(source, copy, log.slot, '--prepare')).toMatchObject({
      code: 0,
      out: expect.stringMatching(/^-- /),
    });

    expect(await sync(source, copy, log.slot, '--end')).toMatchObject({
      code: 1,
      errors: expect.stringContaining('SLOT_IN_USE'),
    });
    await run.stop();
    await expect
      .poll(() => sync(source, copy, log.slot, '--end'))
      .toMatchObject({ code: 0, out: 'slot: dropped\nposition: deleted' });
    expect(await source.sql(`select from pg_replication_slots where slot_name = '${log.slot}'`)).toEqual([]);
    expect(await follow(source, sqlTables({ db: copy.db }), log).ended).toMatchObject({
      code: 'TARGET_NOT_EMPTY',
    });
  });

  it('lists every obstacle at once', async () => {
    const { source, copy, log } = await pair(
      'create table a (id int primary key); create table b (id int primary key); create table c (id int)',
      'alter table a add note text; create publication p for all tables',
    );
    const trigger = (table: string) =>
      `create trigger on_${table} before update on ${table} for each row execute function suppress_redundant_updates_trigger()`;
    await copy.sql(
      `${trigger('a')}; ${trigger('b')}; insert into b values (1); alter table c add primary key (id)`,
    );
    const { code, out, errors } = await sync(source, copy, log.slot, '--prepare');
    expect([code, out]).toEqual([1, expect.stringContaining('alter table "a" add "note" text;')]);
    expect(errors.split('\n')).toEqual(
      [/COPY_NOT_READY/, /on_a/, /on_b/, /"b" has rows/, /cannot identify the rows of c/, /key of c/].map(
        (text) => expect.stringMatching(text),
      ),
    );
  });
});
