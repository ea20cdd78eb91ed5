// @tier slow
// The ways of a load into a copy: as the source's text, as rows, and behind `remoteTarget`. And what must not cause one.
import {
  type Exchange,
  pgTablesSource,
  remoteTarget,
  serveTarget,
  sqlTables,
  type SyncSource,
  type SyncTarget,
} from '@quorate/table-sync';
import type { SqlRow } from '@quorate/sql';
import { unreadText } from '@quorate/sql/internal';
import { postgresDatabase } from '@quorate/sql/postgres';
import { isolated } from '@quorate/testing';
import postgres from 'postgres';
import { afterAll, describe, expect, it, onTestFinished } from 'vitest';
import { follow, logOf, mysql, type Place, postgresAt, postgresOn } from './sync-support.js';

const server = await isolated('postgres', { settings: { max_replication_slots: '30' } });
afterAll(() => server.stop());

const rowsOf = ({ sql }: Place, table = 't') => sql(`select ${table}::text from ${table} order by id`);

async function pair(schema: string, rows: string, published = 'table t', target = () => postgresOn(server)) {
  const [source, copy] = await Promise.all([postgresOn(server), target()]);
  await source.sql(
    `drop table sync_position, quorate_migration; ${schema}; ${rows}; create publication p for ${published}`,
  );
  await copy.sql(schema);
  const reports: string[] = [];
  const log = { ...logOf(source), onError: ({ message }: Error) => void reports.push(message) };
  async function catchUp(to = sqlTables({ db: copy.db }), from = pgTablesSource(log)) {
    const run = follow(source, to, log, { from });
    await run.caughtUp();
    await run.stop();
  }
  return { source, copy, log, reports, catchUp };
}

/** Changes every row on its way. */
const editing = (from: SyncSource<SqlRow>, edit: (row: SqlRow) => void): SyncSource<SqlRow> => ({
  async *collect(...args) {
    for await (const batch of from.collect(...args)) {
      for (const { row = {} } of batch.changes) edit(row);
      yield batch;
    }
  },
});

/** Two serving processes that answer in turn. */
function behindBalancer(to: SyncTarget<SqlRow>): SyncTarget<SqlRow> {
  const [one, other] = [serveTarget(to), serveTarget(to)];
  let turn = 0;
  return remoteTarget((request) => (turn++ % 2 === 0 ? one : other)(request));
}

describe('a first load', () => {
  const TABLE = 'create table t (id int primary key, s text, n numeric(8, 2))';
  const TEXTS = String.raw`insert into t select id, s, 1.5 from unnest(array[null, '', '\N', '\.', E'\t\n\r\b\f\x0b\\', 'ä😀', E'\\\u2028'])
    with ordinality as u (s, id)`;

  it('passes the text of the rows on unread, in batches of at most maxChanges, also past empty blocks', async () => {
    const { source, copy, log, catchUp } = await pair(
      TABLE,
      `${TEXTS}; insert into t select n, repeat('x', 500) from generate_series(10, 3000) n; delete from t where id between 100 and 2500`,
    );
    const counts: (number | undefined)[] = [];
    const from = pgTablesSource({ ...log, maxChanges: 50 });
    await catchUp(undefined, {
      async *collect(...args) {
        for await (const batch of from.collect(...args)) {
          yield batch;
          if (batch.provisional === true) counts.push(unreadText(batch)?.count);
        }
      },
    });
    expect(await rowsOf(copy)).toEqual(await rowsOf(source));
    expect(counts.filter((count = Infinity) => count > 50)).toEqual([]);
    expect(counts).toContain(50);
  });

  it('stores rows as they were changed on the way', async () => {
    const { source, copy, log, catchUp } = await pair(TABLE, TEXTS);
    await catchUp(
      undefined,
      editing(pgTablesSource(log), (row) => (row['n'] = '0')),
    );
    expect(await copy.sql('select s, n from t order by id')).toEqual(
      await source.sql(`select s, '0.00' from t order by id`),
    );
  });

  it('refuses a value that the copy would round, and half a character', async () => {
    const { copy, log, catchUp } = await pair(TABLE, TEXTS);
    await expect(
      catchUp(
        undefined,
        editing(pgTablesSource(log), (row) => (row['s'] = '\ud83d')),
      ),
    ).rejects.toThrow(/VALUE_DOES_NOT_FIT.*surrogate/);
    await copy.sql('alter table t alter n type numeric(8, 0)');
    await expect(catchUp()).rejects.toThrow(/VALUE_DOES_NOT_FIT.*would round/);
    expect(await rowsOf(copy)).toEqual([]);
  });

  it('is merged after an interruption, if other rows already refer to its rows', async () => {
    const { source, copy, log, catchUp } = await pair(TABLE, TEXTS);
    const from = pgTablesSource({ ...log, maxChanges: 2 });
    const interrupted: SyncSource<SqlRow> = {
      async *collect(...args) {
        for await (const batch of from.collect(...args)) {
          yield batch;
          throw new Error('interrupted');
        }
      },
    };
    await expect(catchUp(undefined, interrupted)).rejects.toThrow('interrupted');
    await copy.sql('create table own (id int references t on delete cascade); insert into own values (1)');
    await source.sql('delete from t where id = 2');
    await catchUp(undefined, from);
    expect([await rowsOf(copy), await rowsOf(copy, 'own')]).toEqual([await rowsOf(source), [['(1)']]]);
  });

  it('reaches a copy that COPY cannot: through another driver, and with row-level security', async () => {
    const { source, copy, catchUp } = await pair(TABLE, TEXTS);
    const client = postgres(copy.url, { max: 1, onnotice: () => {} });
    onTestFinished(() => client.end());
    await catchUp(sqlTables({ db: postgresDatabase(client) }));
    expect(await rowsOf(copy)).toEqual(await rowsOf(source));

    await copy.sql(`truncate t; create role tenant login; grant all on all tables in schema public to tenant;
      alter table t enable row level security; create policy everything on t using (true)`);
    await follow(
      source,
      sqlTables({ db: postgresAt(copy.url.replace('postgres@', 'tenant@')).db }),
    ).caughtUp();
    expect(await rowsOf(copy)).toEqual(await rowsOf(source));
  });
});

it('under `for all tables` a TRUNCATE causes no load, and a table that was unlogged still does', async () => {
  const { source, copy, reports, catchUp } = await pair(
    'create table t (id int primary key)',
    'insert into t values (1)',
    'all tables',
  );
  const unseen = (id: number) =>
    `alter table t set unlogged; insert into t values (${id}); alter table t set logged`;
  await catchUp();
  for (const [statements, loads] of [
    ['truncate t; insert into t values (2)', 0],
    [unseen(3), 1],
    [`begin; ${unseen(4)}; commit; truncate t; insert into t values (5)`, 0],
    [`truncate t; ${unseen(6)}`, 1],
  ] as const) {
    await source.sql(statements);
    await catchUp();
    expect([reports.splice(0).length, await rowsOf(copy)], statements).toEqual([loads, await rowsOf(source)]);
  }
});

describe('an archive', () => {
  const archive = (target?: () => Promise<Place>) =>
    pair(
      'create table t (id int primary key, n int unique); create table visit (page varchar(9), n int)',
      `insert into t values (1, 1), (2, 2), (3, 3); insert into visit values ('a', null), ('b', 1), ('b', 1), ('c', 1)`,
      `table t, visit with (publish = 'insert')`,
      target,
    );
  const all = async ({ sql }: Place, table: string) =>
    (await sql(`select * from ${table}`)).map(String).sort();

  it('keeps the rows that the source has deleted, also when one of them is inserted again', async () => {
    const { source, copy, catchUp } = await archive();
    await catchUp();
    await source.sql('delete from t; insert into t values (1, 9)');
    await catchUp();
    expect(await all(copy, 't')).toEqual(['1,9', '2,2', '3,3']);
  });

  it.each([
    ['PostgreSQL', undefined],
    ['MySQL', mysql],
  ])('in %s keeps them through a reload and a whole load', async (_, target) => {
    const { source, copy, log, catchUp } = await archive(target);
    await catchUp();
    // Rows 2 and 3 swap their unique values.
    await source.sql('delete from t where id = 1; alter table t alter n type int using 5 - n');
    await catchUp();
    expect(await all(copy, 't')).toEqual(['1,1', '2,3', '3,2']);

    await source.sql(`select pg_drop_replication_slot('${log.slot}'); delete from t; insert into t values (4, 4);
      delete from visit where page = 'c'; insert into visit values ('a', null), ('d', 1)`);
    await catchUp();
    expect([await all(copy, 't'), await all(copy, 'visit')]).toEqual([
      ['1,1', '2,3', '3,2', '4,4'],
      ['a,', 'a,', 'b,1', 'b,1', 'c,1', 'd,1'],
    ]);
  });

  it('is not emptied by a load that reaches several processes', async () => {
    const { source, copy, catchUp } = await archive();
    await catchUp();
    await source.sql('delete from t; alter table t alter n type int using -n');
    await expect(catchUp(behindBalancer(sqlTables({ db: copy.db })))).rejects.toThrow(/TARGET_NOT_EMPTY/);
    expect(await all(copy, 't')).toEqual(['1,1', '2,2', '3,3']);
  });
});

describe('behind remoteTarget', () => {
  /** A copy whose row 1 is referred to, and whose source has new values that the log lacks. */
  async function migrated() {
    const both = await pair(
      'create table t (id int primary key, n int); create table u (id int primary key)',
      'insert into t values (1, 1), (2, 2); insert into u values (1)',
      'table t, u',
    );
    await both.catchUp();
    await both.copy.sql(
      'create table own (id int references t on delete cascade); insert into own values (1)',
    );
    await both.source.sql('alter table t alter n type int using n + 1');
    return { ...both, to: sqlTables({ db: both.copy.db }) };
  }
  const remote = (exchange: Exchange): SyncTarget<SqlRow> => remoteTarget(exchange);

  it('a reload, a repair and a whole load are merged into the rows', async () => {
    const { source, copy, log, reports, catchUp, to } = await migrated();
    const target = remote(serveTarget(to));
    const expectAfter = async (report: RegExp) => {
      await catchUp(target);
      expect([await rowsOf(copy), await rowsOf(copy, 'own'), reports.splice(0)]).toEqual([
        await rowsOf(source),
        [['(1)']],
        [expect.stringMatching(report)],
      ]);
    };
    await expectAfter(/a reload of t begins/);
    await copy.sql('delete from t where id = 2');
    await source.sql('update t set n = 9 where id = 2');
    await expectAfter(/a reload of t begins.*the source updated row/);
    await source.sql(`select pg_drop_replication_slot('${log.slot}'); delete from t where id = 2`);
    await expectAfter(/a new copy begins/);
  });

  it('a load whose serving process is replaced stores nothing, and begins anew', async () => {
    const { source, copy, catchUp, to } = await migrated();
    const before = await rowsOf(copy);
    const replacement = serveTarget(to);
    const stopping = new AbortController();
    onTestFinished(() => stopping.abort());
    let serve = serveTarget<SqlRow>({
      ...to,
      receiveWhole(name, batches, after) {
        serve = replacement;
        return (
          to.receiveWhole?.(name, batches, after, { signal: stopping.signal, timeoutMs: 60_000 }) ??
          Promise.resolve([])
        );
      },
    });
    const target = remote((request) => serve(request));
    await expect(catchUp(target)).rejects.toThrow(/SYNC_INTERRUPTED.*was replaced/);
    stopping.abort();
    expect(await rowsOf(copy)).toEqual(before);
    await catchUp(target);
    expect([await rowsOf(copy), await rowsOf(copy, 'own')]).toEqual([await rowsOf(source), [['(1)']]]);
  });

  it('a load that reaches several processes empties the tables, unless other rows refer to them', async () => {
    const { source, copy, catchUp, to } = await migrated();
    const target = behindBalancer(to);
    await expect(catchUp(target)).rejects.toThrow(/TABLE_REFERENCED/);
    expect(await rowsOf(copy, 'own')).toEqual([['(1)']]);
    await copy.sql('drop table own');
    await catchUp(target);
    expect(await rowsOf(copy)).toEqual(await rowsOf(source));
  });
});
