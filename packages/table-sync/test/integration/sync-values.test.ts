// @tier slow
// Every common type, with its edge values and random ones, along every way. The servers compare.
import {
  pgChangesSource,
  reconcile,
  remoteTarget,
  serveTarget,
  sqlTable,
  sqlTables,
  synchronize,
} from '@quorate/table-sync';
import type { SqlRow } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import { postgresDatabase } from '@quorate/sql/postgres';
import { isolated } from '@quorate/testing';
import * as fc from 'fast-check';
import pg from 'pg';
import connectPostgres from 'postgres';
import { afterAll, expect, it, onTestFinished, vi } from 'vitest';
import { follow, logOf, mysql, type Place, postgresOn } from './sync-support.js';

// 02:30 does not exist here on 29 March 2026.
vi.stubEnv('TZ', 'Europe/Berlin');
const server = await isolated('postgres', {
  settings: {
    TimeZone: 'Asia/Kathmandu',
    DateStyle: 'SQL, DMY',
    IntervalStyle: 'sql_standard',
    extra_float_digits: '0',
    bytea_output: 'escape',
  },
});
afterAll(() => server.stop());

const ROWS = 40;
const SEED = Number(process.env['SEED'] ?? 1);
const digits = (count: number) =>
  fc.bigInt(0n, 10n ** BigInt(count) - 1n).map((value) => String(value).padStart(count, '0'));
const int64 = fc.bigInt(-(2n ** 63n), 2n ** 63n - 1n).map(String);
const decimal = fc.tuple(digits(19), digits(18)).map(([whole, fraction]) => `1${whole}.${fraction}`);
const words = fc.string({ unit: 'grapheme', maxLength: 8 }).filter((text) => !text.includes('\0'));
const moment = fc
  .tuple(
    fc.date({ min: new Date('1971-01-01'), max: new Date('2037-01-01'), noInvalidDate: true }),
    digits(6),
  )
  .map(([date, micros]) => `${date.toISOString().slice(0, 19).replace('T', ' ')}.${micros}`);
const json = fc
  .tuple(int64, decimal, words)
  .map(([id, price, name]) => `{"id": ${id}, "price": [${price}], "name": ${JSON.stringify(name)}}`);
const finite = { noNaN: true, noDefaultInfinity: true };

/** PostgreSQL's type, that of MySQL if it has one, edge values, and random ones. */
type Case = [postgres: string, mysql: string | undefined, edges: string[], random?: fc.Arbitrary<string>];
const CASES: Case[] = [
  ['smallint', 'smallint', ['-32768', '0', '32767']],
  ['int', 'int', ['-2147483648', '2147483647']],
  ['bigint', 'bigint', ['-9223372036854775808', '9223372036854775807', '9007199254740993'], int64],
  ['numeric(20)', 'bigint unsigned', ['18446744073709551615']],
  ['numeric(38,18)', 'decimal(38,18)', ['0', '-0.000000000000000001', '10.10'], decimal],
  ['numeric', undefined, ['NaN', '10.10', '1e-40', '1e100'], decimal],
  [
    'real',
    'float',
    ['0.1', '16777216', '3.4e38', '1.17549435e-38', '-1.17549435e-38'],
    fc.float({ ...finite, min: 2 ** -100, max: 2 ** 100 }).map(String),
  ],
  [
    'float8',
    'double',
    [
      '0.1',
      '1.7976931348623157e308',
      '5e-324',
      '-216237.00000035969',
      '-1.2345678901234567e-14',
      '-1.0000000000000002e-100',
    ],
    fc.double(finite).map(String),
  ],
  ['float8', undefined, ['-0', 'NaN', 'Infinity', '-Infinity']],
  ['boolean', 'boolean', ['t', 'f']],
  ['text', 'text', ['', ' a ', 'NULL', '\\x00', `'"\\`, '👩‍👩‍👧', 't'], words],
  ['varchar(5)', 'varchar(5)', ['ab ', '12345']],
  ['char(4)', 'char(4)', ['ab', '']],
  [
    'bytea',
    'blob',
    ['\\x', '\\x00ff80', '\\x5c783030'],
    fc.uint8Array().map((bytes) => `\\x${Buffer.from(bytes).toString('hex')}`),
  ],
  ['bit(10)', 'bit(10)', ['0000000000', '1000000001', '0000000010']],
  ['date', 'date', ['2026-03-29', '1000-01-01', '9999-12-31']],
  ['date', undefined, ['infinity', '0044-03-15 BC']],
  ['time', 'time(6)', ['00:00:00', '23:59:59.999999']],
  ['timetz', undefined, ['10:00:00.000001+05:45']],
  [
    'timestamp',
    'datetime(6)',
    ['2026-03-29 02:30:00', '2026-10-25 02:30:00.000001', '1000-01-01 00:00:00'],
    moment,
  ],
  [
    'timestamptz',
    'timestamp(6) null',
    ['2026-10-25 00:30:00.5+00', '2026-10-25 01:30:00.5+00'],
    moment.map((text) => `${text}+00`),
  ],
  ['timestamptz', 'datetime(6)', ['1800-01-01 00:00:00.000001+00']],
  [
    'timestamptz',
    undefined,
    ['infinity', '-infinity', '0044-03-15 12:00:00+00 BC', '200000-01-01 00:00:00+00'],
  ],
  ['interval', 'text', ['1 mon -2 days 03:04:05.678901', '-1 day -00:00:00.000001']],
  ['uuid', 'char(36)', ['00000000-0000-0000-0000-000000000000'], fc.uuid()],
  ['jsonb', 'json', ['null', '"a"', '1234567890123456789', 'true', '[]', '{"a": null}']],
  ['jsonb', 'longtext', ['10.10'], json],
  ['json', undefined, ['{"b":1,  "a":2,"a":1e400}', ' 1.0'], json],
  ['numeric[]', 'text', ['{}', '{12345678901234567890.12,0.10,NULL}', '{{1,2},{3,4}}', '[0:1]={1,2}']],
  ['bigint[]', 'text', ['{9223372036854775807}']],
  ['text[]', 'text', ['{"a,b",NULL,"NULL","\\"q",""}']],
  ['jsonb[]', 'text', ['{"\\"a\\"","{\\"b\\": 12345678901234567890}","null"}']],
  ['bytea[]', undefined, ['{"\\\\x00ff"}']],
  ['timestamptz[]', undefined, ['{"2026-05-01 10:00:00.123456+00"}']],
  ['mood', `enum('glad', 'sad')`, ['glad', 'sad']],
  ['stamp', 'datetime(6)', ['2026-05-01 10:00:00.123456+00']],
  ['pair', 'text', ['(1,"a b")', '(,)']],
  ['point', 'text', ['(1.5,0.30000000000000004)']],
  ['tstzrange', 'text', ['empty', '[2026-01-01 00:00:00.000001+00,)']],
  ['inet', undefined, ['192.0.2.1', '2001:db8::/32']],
  ['money', undefined, ['92233720368547758.07']],
  ['tsvector', 'text', [`'a':1 'b':2`]],
];
const MAPPED = CASES.flatMap(([, type], index) => (type === undefined ? [] : [index]));
const ALL = [...CASES.keys()];
const create = (name: string, columns: number[], side: 0 | 1 = 0) =>
  `create table ${name} (id int primary key, version int, ${columns.map((index) => `c${index} ${CASES[index]?.[side]}`).join()})`;

/** A database with the table `original`, whose first row is all NULL. */
async function filled(): Promise<Place> {
  const place = await postgresOn(server);
  await place.sql(`create type mood as enum ('glad', 'sad'); create domain stamp as timestamptz; create type pair as (a int, b text);
    ${create('original', ALL)}; create publication p for table original`);
  const columns = await Promise.all(
    CASES.map(async ([, , edges, random], index) => [
      null,
      ...edges,
      ...(random ? await fc.sample(random, { seed: SEED + index, numRuns: ROWS }) : []),
    ]),
  );
  const rows = Array.from({ length: ROWS }, (_, row) => columns.map((values) => values[row] ?? null));
  const list = CASES.map(([type], index) => `(r ->> ${index})::${type}`);
  await place.db.query(
    `insert into original select id, 1, ${list.join()} from jsonb_array_elements($1) with ordinality as rows (r, id)`,
    [JSON.stringify(rows)],
  );
  return place;
}

/** The values of a copy that differ from the original, as text. */
async function differences({ sql }: Place, copy: string, columns = ALL): Promise<unknown[][]> {
  const pairs = columns.map((index) => `('${CASES[index]?.[0]}', o.c${index}::text, c.c${index}::text)`);
  return sql(`set local extra_float_digits = 3; select id, v.* from original o full join ${copy} c using (id),
    lateral (values ('row', o.version::text, c.version::text), ${pairs.join()}) v (type, was, now) where was is distinct from now`);
}

const NONE = { repaired: 0, removed: 0, conflicts: [] };

it('from PostgreSQL to PostgreSQL, by a table, whatever the driver parses', async () => {
  const place = await filled();
  const porsager = connectPostgres(place.url);
  const lossy = new pg.Pool({
    connectionString: place.url,
    types: { getTypeParser: (oid: number) => ([20, 1700].includes(oid) ? Number : String) },
  });
  onTestFinished(() => Promise.all([porsager.end(), lossy.end()]).then(() => {}));
  for (const [name, db] of Object.entries({
    pg: place.db,
    porsager: postgresDatabase(porsager),
    lossy: pgDatabase(lossy),
  })) {
    await place.sql(create(name, ALL));
    const [from, to] = [sqlTable({ db, table: 'original' }), sqlTable({ db, table: name })];
    await synchronize({ name, from, to: name === 'pg' ? remoteTarget(serveTarget(to)) : to });
    expect(await differences(place, name)).toEqual([]);
    // A change that lacks all other columns leaves them exact, too.
    await to.apply(
      Array.from({ length: ROWS }, (_, id) => ({
        key: String(id + 1),
        version: undefined,
        row: { version: 1 },
      })),
    );
    expect([await differences(place, name), await reconcile({ from, to })]).toEqual([[], NONE]);
  }
});

it('from the log of PostgreSQL to PostgreSQL and to MySQL, parsed or not, in the load and in the stream', async () => {
  const [place, other] = await Promise.all([filled(), mysql()]);
  const { db } = place;
  for (const name of ['text', 'parsed', 'remote']) await place.sql(create(name, ALL));
  for (const name of ['text', 'parsed']) await other.sql(create(name, MAPPED, 1));
  const names = { key: 'id', version: 'version' };
  const columns = MAPPED.map((index) => `c${index}`);
  const parsed = (to: Parameters<typeof follow>[1], log = logOf(place)) =>
    follow(place, to, log, {
      from: pgChangesSource({ ...log, ...names, table: 'original', types: pg.types }),
    });
  const runs = [
    follow(place, sqlTables({ db, copyOf: () => ({ table: 'text' }) })),
    parsed(sqlTable({ db, table: 'parsed', ...names })),
    parsed(remoteTarget<SqlRow>(serveTarget(sqlTable({ db, table: 'remote', ...names })))),
    follow(
      place,
      sqlTables({ db: other.db, copyOf: () => ({ table: 'text', columns: ['version', ...columns] }) }),
    ),
    parsed(sqlTable({ db: other.db, table: 'parsed', ...names, columns })),
  ];
  for (const run of runs) await run.caughtUp();
  await place.sql(
    `insert into original select id + 100, version, ${ALL.map((index) => `c${index}`).join()} from original`,
  );
  for (const run of runs) await run.caughtUp();
  await place.sql('update original set version = 2 where id % 2 = 0');
  for (const run of runs) await run.caughtUp();

  for (const name of ['text', 'parsed', 'remote']) expect(await differences(place, name)).toEqual([]);
  for (const table of ['text', 'parsed']) {
    const copy = sqlTable({ db: other.db, table });
    await place.sql(create(`${table}_back`, MAPPED));
    await synchronize({ name: table, from: copy, to: sqlTable({ db, table: `${table}_back` }) });
    // MySQL has no negative zero.
    expect((await differences(place, `${table}_back`, MAPPED)).filter(([, , was]) => was !== '-0')).toEqual(
      [],
    );
    expect(
      await reconcile({
        from: sqlTable({ db, table: 'original', columns: ['version', ...columns] }),
        to: copy,
      }),
    ).toEqual(NONE);
  }
  // A way there and back could hide a shift.
  const at = (type: string) => `c${CASES.findIndex((one) => one[1] === type)}`;
  const seen = `select concat(unix_timestamp(${at('timestamp(6) null')})), hex(${at('blob')}), ${at('bit(10)')} + 0, concat(${at('datetime(6)')})`;
  expect((await other.sql(`${seen} from text where id = 3`))[0]?.map(String)).toEqual([
    (Date.parse('2026-10-25T01:30:00.5Z') / 1_000).toFixed(6),
    '00FF80',
    '513',
    '2026-10-25 02:30:00.000001',
  ]);
});

it('from MySQL to MySQL, with the types that only it has', async () => {
  const { db, sql } = await mysql();
  const values = {
    'bigint unsigned': '18446744073709551615',
    'int(6) zerofill': '42',
    'tinyint(1)': '7',
    'bit(64)': `b'1${'0'.repeat(62)}1'`,
    'float(7,2)': '0.1',
    float: '1.2345678',
    'decimal(65,30)': `${'9'.repeat(35)}.${'9'.repeat(30)}`,
    year: '2155',
    'time(6)': `'-838:59:58.999999'`,
    datetime: `'0000-00-00 00:00:00'`,
    'timestamp(6) null': `'2026-03-29 02:30:00.000001'`,
    'binary(3)': `x'5c7800'`,
    'varchar(9) character set latin1': `'Grüße'`,
    "set('a', 'b')": `'a,b'`,
    json: `'{"id": 1234567890123456789}'`,
    point: 'point(1.5, 2)',
  };
  const columns = Object.keys(values).map((_, index) => `c${index}`);
  await sql(`set @mode = @@sql_mode, sql_mode = 'NO_AUTO_VALUE_ON_ZERO';
    create table original (id int auto_increment primary key, ${Object.keys(values)
      .map((type, index) => `c${index} ${type}`)
      .join()});
    create table copy like original; insert into original values (0, ${Object.values(values).join()}); set sql_mode = @mode`);
  const [from, to] = [sqlTable({ db, table: 'original' }), sqlTable({ db, table: 'copy' })];
  await synchronize({ name: 'n', from, to });
  const equal = await sql(
    `select ${columns.map((name) => `o.${name} = c.${name} as ${name}`).join()} from original o join copy c using (id)`,
  );
  expect([equal, await reconcile({ from, to })]).toEqual([[columns.map(() => 1)], NONE]);
});

it('refuses a value that the copy would round or cut, and writes a value that was changed on the way', async () => {
  const [place, other] = await Promise.all([postgresOn(server), mysql()]);
  const narrower = [
    ['2026-05-01 10:00:00.5', 'timestamp(0)', 'datetime'],
    ['1.005', 'numeric(5,2)', 'decimal(5,2)'],
    ['0.30000000000000004', 'real', 'float'],
    ['9007199254740993', 'float8', 'double'],
    ['2026-05-01 10:00:00', 'date', 'date'],
    ['1.5', 'int', 'int'],
    ['abcd', 'varchar(3)', 'varchar(3)'],
  ];
  for (const [side, { db, sql }] of [place, other].entries())
    for (const [index, [value, ...types]] of narrower.entries()) {
      await sql(`create table t${index} (id int primary key, v ${types[side]})`);
      const applied = sqlTable({ db, table: `t${index}` }).apply([
        { key: '1', version: undefined, row: { v: value } },
      ]);
      await expect(applied, value).rejects.toThrow(/VALUE_DOES_NOT_FIT|too long|invalid input/);
    }

  await place.sql(`create table doc (id int primary key, doc jsonb); insert into doc values (1, '{"a": 1}')`);
  const table = sqlTable({ db: place.db, table: 'doc' });
  const changes = await table.read(['1']);
  Object.assign(changes[0]?.row?.['doc'] as object, { a: 2 });
  const zone = await place.db.transaction(
    async (tx) => (await table.apply(changes, tx), tx.query('show timezone')),
  );
  expect([await place.sql('select doc::text from doc'), zone.rows]).toEqual([
    [['{"a": 2}']],
    [{ TimeZone: 'Asia/Kathmandu' }],
  ]);
});
