// @tier slow
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { createOutbox, createRelay, type PayloadSchema } from '@quorate/outbox';
import {
  type Change,
  type Conflict,
  pgChangesSource,
  pushSource,
  reconcile,
  remoteTarget,
  serveTarget,
  sqlTable,
  type SqlTableOptions,
  synchronize,
  type SynchronizeOptions,
  syncSchema,
  type Version,
} from '@quorate/table-sync';
import { migrate, type SqlDatabase, type SqlRow } from '@quorate/sql';
import { databaseOption } from '@quorate/sql/internal';
import { postgresDatabase } from '@quorate/sql/postgres';
import { isolated } from '@quorate/testing';
import pg from 'pg';
import connectPostgres from 'postgres';
import { afterAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { outboxDatabaseOn } from '../../../outbox/test/integration/support.js';

const opened = await Promise.all([outboxDatabaseOn('postgres'), outboxDatabaseOn('mysql')]);
const [postgres, mysql] = [databaseOption('db', opened[0].db), databaseOption('db', opened[1].db)];
const NAMES = { table: 'item', key: 'id', version: 'version' };
const CREATE =
  'create table item (id int primary key, name text not null, version bigint not null, at timestamp(6) null)';
const ALL = 'select id, name, concat(version) as version from item order by id';
for (const db of [postgres, mysql]) {
  await migrate(db, syncSchema);
  await db.query(CREATE);
}
beforeEach(async () => {
  for (const db of [postgres, mysql])
    for (const name of ['item', 'sync_position']) await db.query(`delete from ${name}`);
});
afterAll(() => Promise.all(opened.map((one) => one[Symbol.asyncDispose]())));

const table = (db: SqlDatabase, options: Partial<SqlTableOptions> = {}) =>
  sqlTable({ db, ...NAMES, columns: ['name'], ...options });
const item = (name: string, version: Version, id = 1): Change<SqlRow> => ({
  key: String(id),
  version,
  row: { id, name, version },
});
const rowsOf = async (db: SqlDatabase) => (await db.query(ALL)).rows;

/** Synchronises in the background during `work`. */
async function following(options: SynchronizeOptions<SqlRow>, work: () => Promise<void>): Promise<void> {
  const stop = new AbortController();
  await Promise.all([
    expect(synchronize({ ...options, signal: stop.signal })).rejects.toThrow('enough'),
    work().finally(() => stop.abort(new Error('enough'))),
  ]);
}

describe.each([
  ['PostgreSQL to MariaDB', postgres, mysql],
  ['MariaDB to PostgreSQL', mysql, postgres],
])('from %s', (_, from, to) => {
  it('a watermark collects only the rows that changed, also within one microsecond', async () => {
    for (const id of [1, 2, 3])
      await from.query(`insert into item values (${id}, 'a', 1, '2030-01-01 00:00:00.000001')`);
    const run = () =>
      synchronize({ name: 'n', from: table(from, { watermark: 'at', batchSize: 2 }), to: table(to) });
    expect(await run()).toMatchObject({ collected: 3 });
    await from.query(
      `update item set name = 'b', version = 2, at = '2030-01-01 00:00:00.000002' where id = 1`,
    );
    expect(await run()).toMatchObject({ collected: 1 });
    expect(await run()).toMatchObject({ collected: 0 });
    expect(await rowsOf(to)).toEqual(await rowsOf(from));
  });

  it('merges by hybrid times that a number cannot tell apart, and reports conflicts but no duplicates', async () => {
    const time = 1_800_000_000_000n << 16n;
    await table(from).apply([
      item('newer', time + 2n, 1),
      item('older', time, 2),
      item('tie', time + 1n, 3),
      item('stored', time + 1n, 4),
    ]);
    await table(to).apply([1, 2, 3, 4].map((id) => item('stored', time + 1n, id)));
    const conflicts: Conflict<SqlRow>[] = [];
    await synchronize({
      name: 'n',
      from: table(from),
      to: table(to),
      onConflict: (one) => conflicts.push(one),
    });
    expect((await rowsOf(to)).map(({ name }) => name)).toEqual(['newer', 'stored', 'stored', 'stored']);
    expect(conflicts.map(({ incoming }) => incoming)).toEqual([
      item('older', time, 2),
      item('tie', time + 1n, 3),
    ]);
    const both = { from: table(from), to: table(to) };
    expect(await reconcile({ ...both, compare: 'versions' })).toEqual({
      repaired: 0,
      removed: 0,
      conflicts: ['2'],
    });
    expect(await reconcile(both)).toEqual({ repaired: 1, removed: 0, conflicts: ['2'] });
    expect((await rowsOf(to)).map(({ name }) => name)).toEqual(['newer', 'stored', 'tie', 'stored']);
  });

  it('merges by key, and by a function that loses none of concurrent changes', async () => {
    const union = table(to, {
      merge: (...both) =>
        item([...new Set(both.flatMap(({ row }) => String(row?.['name']).split(',')))].sort().join(), 5),
    });
    await Promise.all(['a', 'b', 'c', 'd'].map((name) => union.apply([item(name, 5)])));
    expect(await rowsOf(to)).toMatchObject([{ name: 'a,b,c,d' }]);
    await to.transaction((tx) => table(to, { merge: 'key' }).apply([item('first', 9), item('last', 1)], tx));
    expect(await rowsOf(to)).toMatchObject([{ name: 'last' }]);
  });

  it('a batch that fails or was overtaken changes neither rows nor position', async () => {
    const target = table(to);
    await target.receive('n', { changes: [item('a', 1)], position: '1' }, undefined);
    const changes = [item('b', 2), { key: '2', version: 1, row: { name: null } }];
    await expect(target.receive('n', { changes, position: '2' }, '1')).rejects.toThrow('null');
    await expect(
      target.receive('n', { changes: [item('c', 3)], position: '3' }, undefined),
    ).rejects.toMatchObject({ code: 'SYNC_OVERTAKEN' });
    expect([await target.position('n'), await rowsOf(to)]).toMatchObject(['1', [{ name: 'a' }]]);
  });

  it('a row against the schema stays out, also when the copy is reconciled', async () => {
    await table(from).apply([item('', 1, 1), item('a', 1, 2)]);
    const schema: PayloadSchema = {
      '~standard': {
        version: 1,
        vendor: 'test',
        validate: (value) =>
          (value as SqlRow)['name'] === '' ? { issues: [{ path: ['name'], message: 'empty' }] } : { value },
      },
    };
    const reasons: string[] = [];
    const steps = {
      from: table(from),
      to: table(to),
      schema,
      quarantine: (__: unknown, reason: string) => reasons.push(reason),
    };
    await synchronize({ name: 'n', ...steps });
    await reconcile(steps);
    expect([reasons, await rowsOf(to)]).toMatchObject([['name: empty', 'name: empty'], [{ id: 2 }]]);
  });

  it('events of an outbox cross HTTP, and stay in the outbox until the target has them', async () => {
    const serve = serveTarget(table(to));
    let requests = 0;
    await using server = createServer((request, response) => {
      // The first request asks for the position, and the second has the first batch.
      if (++requests === 2) request.destroy();
      else
        void buffer(request)
          .then(serve)
          .then((answer) => response.setHeader('connection', 'close').end(answer));
    }).listen(0, '127.0.0.1');
    await once(server, 'listening');
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
    const remote = remoteTarget<SqlRow>(
      async (body) => new Uint8Array(await (await fetch(url, { method: 'POST', body })).arrayBuffer()),
    );
    const events = pushSource<SqlRow>();
    const changes = Array.from({ length: 30 }, (__, n) => item(`name ${n}`, n, n % 5));
    const outbox = createOutbox();
    await from.transaction(async (tx) => {
      await table(from).apply(changes, tx);
      await outbox.publish(
        tx,
        changes.map((payload) => ({ topic: 't', key: payload.key, payload })),
      );
    });
    await using relay = createRelay<{ t: Change<SqlRow> }>({
      db: from,
      onError: () => {},
      publish: { t: ({ payload }, signal) => events.push(payload, signal) },
    });
    await relay.start();
    await expect(synchronize({ name: 'n', from: events, to: remote })).rejects.toThrow('fetch failed');
    expect(await outbox.status(from)).toMatchObject({ pending: 30 });
    await following({ name: 'n', from: events, to: remote }, async () => {
      await expect.poll(() => outbox.status(from)).toMatchObject({ pending: 0, dead: 0 });
    });
    expect(await rowsOf(to)).toEqual(await rowsOf(from));
  });
});

it('writes an array as JSON to a JSON column, and as an array to an array column', async () => {
  await postgres.query('create table "Cart" (id int primary key, version int, lines jsonb, tags text[])');
  const carts = table(postgres, { table: 'Cart', columns: ['lines', 'tags'] });
  for (const [id, lines] of [[], [{ sku: 'a' }, 2]].entries()) {
    const key = String(id);
    await carts.apply([{ key, version: 1, row: { lines, tags: ['a'] } }]);
    // The log leaves out a large value that did not change, so the stored one is written back.
    await carts.apply([{ key, version: 2, row: { tags: ['b'] }, base: key }]);
    expect((await carts.read([key]))[0]?.row).toEqual({ id, version: 2, lines, tags: ['b'] });
  }
});

const DOCUMENTS = ['[]', '[1]', '["a"]', '{}', '"ä"', '"12"', '"[1]"', '""', '12', 'true', 'null', null];
const FILL = 'select n as id, 1 as version, doc::jsonb from unnest($1::text[]) with ordinality as d (doc, n)';
const documents = (db: SqlDatabase, name: string) => table(db, { table: name, columns: ['doc'] });
const documentsOf = async (name: string) =>
  (await postgres.query(`select doc::text from ${name} order by id`)).rows.map(({ doc }) => doc);

it('every kind of JSON value stays the same through pg, postgres and mysql2', async () => {
  const sql = connectPostgres(opened[0].url);
  onTestFinished(() => sql.end());
  await postgres.query(`create table doc as ${FILL}`, [DOCUMENTS]);
  let from = documents(postgres, 'doc');
  for (const [step, db] of [postgresDatabase(sql), mysql, postgres].entries()) {
    const name = `doc${step}`;
    await db.query(`create table ${name} (id int primary key, version int, doc json)`);
    await synchronize({ name, from, to: documents(db, name) });
    from = documents(db, name);
    if (db !== mysql) expect(await documentsOf(name)).toEqual(DOCUMENTS);
  }
});

it('every kind of JSON value stays the same through the log, parsed or not', async () => {
  await using server = await isolated('postgres');
  const source = new pg.Client({ connectionString: server.url });
  await source.connect();
  await source.query(`create table doc as ${FILL}`, [DOCUMENTS]);
  await source.query('create publication docs for table doc');
  await source.end();
  const connect = () =>
    new pg.Client({ connectionString: server.url, replication: 'database' } as pg.ClientConfig);
  for (const [name, parsing] of Object.entries({ parsed: { types: pg.types }, unparsed: {} })) {
    await postgres.query(`create table ${name} (id int primary key, version int, doc jsonb)`);
    const from = pgChangesSource({
      ...NAMES,
      ...parsing,
      table: 'doc',
      slot: name,
      publication: 'docs',
      connect,
    });
    await following({ name, from, to: documents(postgres, name) }, async () => {
      await expect.poll(() => documentsOf(name)).toEqual(DOCUMENTS);
    });
  }
});

it('a full load is followed by the changes of the log without a gap, over interruptions', async () => {
  await using server = await isolated('postgres');
  const source = new pg.Client({ connectionString: server.url });
  source.on('error', () => {});
  await source.connect();
  await source.query(`${CREATE}; alter table item alter name set storage external; create publication items for table item;
    insert into item select n, repeat('x', 5000), 1 from generate_series(1, 50) n`);
  const from = pgChangesSource({
    ...NAMES,
    connect: () =>
      new pg.Client({ connectionString: server.url, replication: 'database' } as pg.ClientConfig),
    slot: 'items',
    publication: 'items',
    maxChanges: 10,
    onError: () => {},
  });
  const steps = { name: 'n', from, to: table(mysql) };
  const equalAfter = async (statements: string): Promise<void> => {
    await source.query(statements);
    await expect.poll(() => rowsOf(mysql)).toEqual((await source.query(ALL)).rows);
  };
  /** Runs until a key arrives, and changes the source before each row. */
  const cutOffAt = (last: string, statement: (key: string) => string) =>
    expect(
      synchronize({
        ...steps,
        quarantine: () => {},
        async validate({ key }) {
          if (key === last) throw new Error('cut off');
          await source.query(statement(key));
          return undefined;
        },
      }),
    ).rejects.toThrow('cut off');

  // The first load copies rows that are deleted before the second.
  await cutOffAt('15', (key) => `delete from item where id = ${key}`);
  expect(await rowsOf(mysql)).toHaveLength(10);
  // The second ends at the first change that was made during it.
  await cutOffAt('115', (key) => `insert into item values (${key} + 100, 'during', 1)`);
  await following(steps, async () => {
    // The server does not send the long names again.
    await equalAfter('update item set version = 2; update item set id = 999, version = 3 where id = 20');
    await equalAfter(`delete from item where id < 30; insert into item values (29, 'again', 1)`);
    await equalAfter(
      `insert into item values (1, 'a', 1); truncate item; insert into item values (2, 'b', 1)`,
    );
  });
  await source.end();
});
