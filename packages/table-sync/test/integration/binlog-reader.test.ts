// The reader of the binary log on a real server: MariaDB, or the MySQL that MYSQLD names. The server's own texts are the oracle.
import { isolated } from '@quorate/testing';
import * as fc from 'fast-check';
import { afterAll, expect, it, onTestFinished } from 'vitest';
import { foreignKeysOf, hashedKeysOf } from '../../src/binlog/definitions.js';
import type { LogEntry, RowLayout } from '../../src/binlog/entries.js';
import { isReadableType } from '../../src/binlog/values.js';
import { type Kind, textSql } from '../../src/tables/columns.js';
import { openLog, openSession } from './binlog-support.js';

const server = await isolated('mysql', {
  settings: {
    'log-bin': 'log',
    'server-id': '1',
    'binlog-format': 'ROW',
    'max-allowed-packet': '64M',
    // MySQL 9 has GTIDs by default, and then refuses transactions that also write to MyISAM.
    'loose-gtid-mode': 'OFF',
    'loose-enforce-gtid-consistency': 'OFF',
  },
});
afterAll(() => server.stop());
const { query, logEnd, isMariadb, close } = await openSession(server.url);
afterAll(close);
await query('create database d; create database e; use d; create table t (id int primary key, n int)');

/** The entries that some statements leave in the log. The reader must arrive exactly at the log's end. */
async function logged(statements: string): Promise<LogEntry[]> {
  const start = await logEnd();
  await query(statements);
  const log = await openLog(server.url, isMariadb, start);
  try {
    expect(await log.next()).toEqual({ kind: 'file', followsCrash: false });
    const entries = await log.upTo(await logEnd());
    return entries.filter(({ kind }) => kind !== 'idle' && kind !== 'checkpoint');
  } finally {
    log.close();
  }
}

async function layoutOf(table: string, wanted: readonly string[]): Promise<RowLayout> {
  const columns = await query(`show columns from ${table}`);
  const [created] = await query(`show create table ${table}`);
  return {
    columnCount: columns.length,
    hiddenColumns: hashedKeysOf(String(created?.['Create Table'])),
    columns: wanted.map((name) => {
      const index = columns.findIndex((column) => column['Field'] === name);
      return { index, type: String(columns[index]?.['Type']) };
    }),
  };
}

const changesOf = (entries: readonly LogEntry[], layout: RowLayout) =>
  entries.flatMap((entry) => (entry.kind === 'rows' ? (entry.read(layout) ?? ['unfit']) : []));

function summary(entry: LogEntry): string {
  if (entry.kind === 'begin') return entry.isBranch ? 'branch' : 'begin';
  if (entry.kind === 'end') return entry.outcome === 'commit' ? 'commit' : `${entry.outcome} ${entry.xid}`;
  if (entry.kind === 'rows') return `rows ${entry.table.name}`;
  if (entry.kind === 'file') return entry.followsCrash ? 'crash' : 'file';
  if (entry.kind !== 'migration') return entry.kind;
  return [...entry.tables.map(({ schema, name }) => `${schema}.${name}`), ...entry.schemas].join('+');
}
const story = async (statements: string) => (await logged(statements)).map(summary).join(', ');

const ROWS = 100;
const SEED = Number(process.env['SEED'] ?? 1);
const upTo = (max: number, min = 0) => fc.integer({ min, max });
const digits = (count: number) =>
  fc.string({ unit: fc.constantFrom(...Array.from('0001234567899')), maxLength: count });
const hex = (bytes: Uint8Array | string) => `x'${Buffer.from(bytes).toString('hex')}'`;
const bytes = (maxLength: number) =>
  fc.array(fc.oneof(fc.constantFrom(0, 32), upTo(255)), { maxLength }).map((some) => hex(Buffer.from(some)));
const text = (maxLength: number) =>
  fc
    .string({
      unit: fc.oneof(
        fc.constantFrom(...Array.from(' \t\0\ufffd\ufeff')),
        fc.string({ unit: 'binary', minLength: 1, maxLength: 1 }),
      ),
      maxLength,
    })
    .map((one) => `_utf8mb4 ${hex(one)}`);
const day = (from: number, to: number) =>
  fc
    .tuple(upTo(to, from), upTo(12, 1), upTo(28, 1))
    .map(([year, ...rest]) => [String(year).padStart(4, '0'), ...rest].join('-'));
const clock = (hours: number, scale: number) =>
  fc
    .tuple(fc.oneof(upTo(0), upTo(hours)), upTo(59), upTo(59), digits(scale))
    .map(([h, m, s, f]) => `${h}:${m}:${s}.${f || '0'}`);
const sign = fc.constantFrom('', '-');
const joined = (...parts: (string | fc.Arbitrary<string>)[]) =>
  fc
    .tuple(...parts.map((part) => (typeof part === 'string' ? fc.constant(part) : part)))
    .map((all) => all.join(''));
const labels = (count: number) => Array.from({ length: count }, (_, n) => `'l${n}'`).join();
const unsigned = (bits: number) => fc.bigInt(0n, 2n ** BigInt(bits) - 1n).map(String);

type Case = readonly [type: string, kind: Kind, values: fc.Arbitrary<string>];
const CASES: readonly Case[] = [
  ...Object.entries({ tinyint: 8, smallint: 16, mediumint: 24, int: 32, bigint: 64 }).flatMap(
    ([type, bits]): Case[] => [
      [type, 'integer', fc.bigInt(-(2n ** BigInt(bits - 1)), 2n ** BigInt(bits - 1) - 1n).map(String)],
      [`${type} unsigned`, 'integer', unsigned(bits)],
    ],
  ),
  ['bigint', 'integer', joined(sign, fc.bigInt(2n ** 53n - 3n, 2n ** 53n + 3n).map(String))],
  ['int(5) zerofill', 'integer', unsigned(12)],
  ['year', 'integer', fc.oneof(upTo(0), upTo(2155, 1901)).map(String)],
  ...[
    [1, 0],
    [5, 5],
    [9, 0],
    [10, 1],
    [18, 9],
    [15, 7],
    [20, 4],
    [40, 12],
    [65, 0],
    [65, 30],
  ].map(([all = 0, scale = 0]): Case => [
    `decimal(${all},${scale})`,
    'decimal',
    joined("'", sign, '0', digits(all - scale), '.', digits(scale), "0'"),
  ]),
  ['decimal(8,2) zerofill', 'decimal', joined(unsigned(8), '.5')],
  ...[1, 8, 10, 64].map((bits): Case => [`bit(${bits})`, 'bits', unsigned(bits)]),
  ['binary(4)', 'bytes', bytes(4)],
  ['binary(255)', 'bytes', bytes(255)],
  ...['varbinary(255)', 'varbinary(256)', 'tinyblob', 'blob', 'mediumblob', 'longblob'].map((type): Case => [
    type,
    'bytes',
    bytes(200),
  ]),
  ...[
    'char(9)',
    'char(64)',
    'char(255)',
    'char(9) collate utf8mb4_bin',
    'varchar(63)',
    'varchar(64)',
    'tinytext',
    'text',
    'mediumtext',
    'longtext',
  ].map((type): Case => [type, 'text', text(9)]),
  ['char(100) charset utf8mb3', 'text', fc.constantFrom("'é€ '", "''")],
  [
    String.raw`enum('b','a,c','it''s','\\','x\ny\r\0','','é"','\t\Z%_',''',''')`,
    'text',
    upTo(9, 1).map(String),
  ],
  [`enum(${labels(255)})`, 'text', upTo(255, 1).map(String)],
  [`enum(${labels(256)})`, 'text', upTo(256, 1).map(String)],
  ...[3, 9, 24, 32, 33, 64].map((count): Case => [
    `set(${labels(count)})`,
    'text',
    unsigned(Math.min(count, 63)),
  ]),
  ['date', 'date', joined("'", fc.oneof(day(0, 9999), fc.constantFrom('2000-02-29', '9999-12-31')), "'")],
  ...[0, 1, 2, 3, 4, 5, 6].flatMap((scale): Case[] => [
    [`datetime(${scale})`, 'datetime', joined("'", day(0, 9999), ' ', clock(23, scale), "'")],
    [`timestamp(${scale}) null`, 'instant', joined("'", day(1971, 2037), ' ', clock(23, scale), "'")],
    [
      `time(${scale})`,
      'time',
      joined("'", sign, fc.oneof(clock(837, scale), joined('0:0:0.', digits(scale), '0')), "'"),
    ],
  ]),
  ...(isMariadb
    ? [
        ['uuid', 'other', joined("'", fc.uuid({ version: [1, 2, 3, 4, 5, 6, 7] }), "'")] as const,
        [
          'uuid',
          'other',
          fc.constantFrom("'6ccd780c-baba-1026-9564-5b8c65600000'", "'00000000-0000-0000-0000-000000000000'"),
        ] as const,
      ]
    : []),
];

it('spells the values of every readable type as the server does', async () => {
  const names = CASES.map((_, n) => `c${n}`);
  await query(`create table every (id int primary key, ${CASES.map(([type], n) => `c${n} ${type}`).join()})`);
  const row = fc.tuple(...CASES.map(([, , values]) => fc.option(values, { nil: 'null', freq: 10 })));
  const rows = (await fc.sample(row, { seed: SEED, numRuns: ROWS })).map(
    (values, id) => `(${id}, ${values.join()})`,
  );
  const layout = await layoutOf('every', names);
  expect(layout.columns.filter(({ type }) => !isReadableType(type))).toEqual([]);

  const changes = changesOf(await logged(`insert into every values ${rows.join()}`), layout);
  const texts = CASES.map(([type, kind], n) => {
    const scale = Number(/\d+/.exec(type)?.[0]);
    return `${textSql({ dialect: 'mysql', kind, quoted: `c${n}`, scale })} as c${n}`;
  });
  const selected = await query(`select ${texts.join()} from every order by id`);
  expect(changes).toEqual(selected.map((one) => ({ after: names.map((name): unknown => one[name]) })));
});

it('gives no text for values that SQL could not find again', async () => {
  await query(
    "create table odd (a date, b datetime, c timestamp null, d enum('x'), e date, f varchar(9) charset latin1)",
  );
  const entries = await logged(`set sql_mode = 'ALLOW_INVALID_DATES';
    insert into odd values ('2026-02-31', '2026-00-01', 0, 'y', '0000-00-00', x'e9'); set sql_mode = default`);
  const layout = await layoutOf('odd', Array.from('abcdef'));
  expect(changesOf(entries, layout)).toStrictEqual([{ after: Array.from('abcdef', () => undefined) }]);
  const characters = Array.from({ length: 256 }, (_, byte) => String.fromCharCode(byte));
  const columns = [{ index: 5, type: 'varchar(9)', characters }];
  expect(changesOf(entries, { ...layout, columns })).toEqual([{ after: ['é'] }]);
});

it('steps over all other types, in every form of an image', async () => {
  const before = [
    ['json', `'{"a": [1, "${'x'.repeat(300)}"]}'`],
    ['json', "'1'"],
    ['longblob', "x'00ff'"],
    ['point', 'point(1, 2)'],
    ['float', '1.1'],
    ['double', '2.2'],
    ['char(200) charset utf32', "'a'"],
    ...(isMariadb
      ? [
          ['inet6', "'::1'"],
          ['inet4', "'1.0.0.0'"],
          ['text compressed', "repeat('z', 999)"],
          ['varchar(500) compressed', "repeat('z', 400)"],
          ['varbinary(255) compressed', "'z'"],
        ]
      : []),
  ];
  const hiddenKeys = isMariadb
    ? 'unique (c2), unique (n, c2)'
    : "key ((n + 1)), key ((cast(c1->'$[*]' as char(9) array)))";
  await query(`create table wide (${before.map(([type], n) => `c${n} ${type}`).join()}, n int, v int as (n + 1),
    h int invisible, id int default 9 primary key, ${hiddenKeys})`);
  const layout = await layoutOf('wide', ['id']);
  const types = (await query('show columns from wide')).map((column) => String(column['Type']));
  expect(types.slice(3, 6).concat(types.slice(7, before.length)).filter(isReadableType)).toEqual([]);
  const work = `insert into wide values (${before.map(([, value]) => value).join()}, 1, default, 1);
    update wide set n = 2, c0 = json_set(c0, '$.a[0]', 2); update wide set c0 = json_set(c0, '$.a[0]', 3), id = 2; delete from wide`;
  for (const [setting, on, off] of [
    ['binlog_row_image', 'FULL', 'FULL'],
    ['binlog_row_image', 'MINIMAL', 'FULL'],
    ['binlog_row_image', 'NOBLOB', 'FULL'],
    isMariadb
      ? ['global log_bin_compress_min_len = 10, global log_bin_compress', 1, 0]
      : ['binlog_row_value_options', 'PARTIAL_JSON', "''"],
  ])
    expect(
      changesOf(await logged(`set ${setting} = ${on}; ${work}; set ${setting} = ${off}`), layout),
    ).toEqual([
      { after: ['1'] },
      { before: ['1'], after: ['1'] },
      { before: ['1'], after: ['2'] },
      { before: ['2'] },
    ]);
  const large = await logged("insert into wide (c2, id) values (repeat('x', 17000000), 3)");
  expect(changesOf(large, layout)).toEqual([{ after: ['3'] }]);
  expect(layout.hiddenColumns).toBe(isMariadb ? 2 : 0);
  expect(changesOf(large, { ...layout, columnCount: layout.columnCount + 3 })).toEqual(['unfit']);
  expect(changesOf(large, { ...layout, columns: [{ index: 4, type: 'int' }] })).toEqual(['unfit']);
});

it('does not know a key that a minimal image leaves to its default', async () => {
  await query('create table bare (id int default 9 primary key)');
  const entries = await logged(
    'set binlog_row_image = MINIMAL; insert into bare values (); set binlog_row_image = FULL',
  );
  expect(changesOf(entries, await layoutOf('bare', ['id']))).toEqual([{ after: [undefined] }]);
});

const alone = (...effects: string[]) =>
  effects.map((effect) => `begin, ${effect}${effect && ', '}commit`).join(', ');
const XID = "X'61',X'00ff',7";

it.each([
  [
    'begin; insert into t values (1, 1); savepoint s; insert into t values (2, 2); rollback to s; commit',
    alone('rows t'),
  ],
  ['create table m (id int) engine MyISAM; insert into m values (1)', alone('d.m', 'rows m')],
  ['begin; insert into t values (3, 3); insert into m values (2); rollback', alone('rows m')],
  ['create table e.s select * from t', alone('e.s, rows s')],
  [
    `xa start ${XID}; update t set n = 2; xa end ${XID}; xa prepare ${XID}; xa commit ${XID}`,
    `branch, rows t, xa prepare ${XID}, begin, xa commit ${XID}`,
  ],
  [
    "xa start 'b'; update t set n = 3; xa end 'b'; xa prepare 'b'; xa rollback 'b'",
    "branch, rows t, xa prepare X'62',X'',1, begin, xa rollback X'62',X'',1",
  ],
  [
    "xa start 'c'; update t set n = 4; xa end 'c'; xa commit 'c' one phase",
    `${isMariadb ? 'begin' : 'branch'}, rows t, commit`,
  ],
  [
    'alter table e.s rename to `é``s`; rename table `é``s` to e.s; drop table e.s',
    alone('e.s+d.é`s', 'd.é`s+e.s', 'e.s'),
  ],
  [
    'create table l like t; /* by hand */ TRUNCATE l; create index i on l (n); optimize table l',
    alone('d.l', 'd.l', 'd.l', 'd.l'),
  ],
  [
    "set sql_mode = ANSI_QUOTES; alter table \"l\" comment '\\' rename x'; set sql_mode = default",
    alone('d.l'),
  ],
  [
    "set sql_mode = NO_BACKSLASH_ESCAPES; alter table l comment '\\', rename k; set sql_mode = default",
    alone('d.l+d.k'),
  ],
  ['truncate /*!999999 t */ /*!40000 k */', alone('d.k')],
  [
    'create table j (id int); alter table /*M!999999 e. */ j add n int /*M! , rename e.j */',
    alone('d.j', isMariadb ? 'd.j+e.j' : 'd.j'),
  ],
  [
    'analyze table t; create view v as select * from t; create user u; grant select on t to u; create trigger g after insert on k for each row set @a = 1',
    alone('', '', '', '', ''),
  ],
  [
    'create table mysql.beat (id int); set binlog_format = STATEMENT; insert into mysql.beat values (1); set @n = 5; update t set n = @n; set binlog_format = ROW',
    alone('mysql.beat', '', 'unreadable'),
  ],
  ['set names latin1; create table `é` (id int); set names utf8mb4', alone('unreadable')],
  ['set auto_increment_increment = 2; create table `ü` (a varchar(9) charset utf8mb4)', alone('d.ü')],
  ['drop database e', alone('e')],
  ['flush binary logs; update t set n = 6', `file, ${alone('rows t')}`],
  [
    'set global binlog_checksum = NONE; update t set n = 7; set global binlog_checksum = CRC32; update t set n = 8',
    `file, ${alone('rows t')}, file, ${alone('rows t')}`,
  ],
  ...(isMariadb
    ? [
        [
          'set binlog_alter_two_phase = 1; alter table k add z int; set binlog_alter_two_phase = 0',
          alone('d.k', 'd.k'),
        ],
        [
          'set global log_bin_compress = 1; set statement max_statement_time = 60 for alter table k drop z; set global log_bin_compress = 0',
          alone('d.k'),
        ],
      ]
    : [
        [
          'set binlog_transaction_compression = 1; insert into k values (1, 1), (2, 1), (3, 1), (4, 1), (5, 1), (6, 1); set binlog_transaction_compression = 0',
          alone('unreadable'),
        ],
      ]),
])('reads the log of: %s', async (statements, expected) => {
  expect(await story(statements)).toBe(expected);
});

it('stays in place on heartbeats, and reports a position that the server lacks', async () => {
  const end = await logEnd();
  const log = await openLog(server.url, isMariadb, end, 20);
  const lost = await openLog(server.url, isMariadb, { file: 'log.999999', offset: 4 });
  onTestFinished(() => {
    log.close();
    lost.close();
  });
  expect([await log.next(), await log.next(), await log.next()].map(({ kind }) => kind)).toEqual([
    'file',
    'idle',
    'idle',
  ]);
  expect(log.reader.position).toMatchObject(await logEnd());
  await expect(lost.next()).rejects.toMatchObject({ code: 'LOG_REFUSED', errno: 1236 });
});

it('finds the foreign keys in a definition', async () => {
  const noise = String.raw`'\\'' FOREIGN KEY (a) REFERENCES x (a) USING HASH /* \n \\'`;
  await query(`create database f; create table f.\`p\`\`\` (a int, \`foreign\` int, primary key (a, \`foreign\`));
    create table child (a int comment ${noise}, b int, c int, z varchar(99) default ${noise} check (z <> ${noise}),
      constraint a foreign key (a, b) references f.\`p\`\`\` (a, \`foreign\`) on update cascade on delete set null,
      constraint b foreign key (c) references t (id) on delete cascade on update no action) comment ${noise}`);
  const definition = String((await query('show create table child'))[0]?.['Create Table']);
  expect(foreignKeysOf(definition, 'd')).toEqual([
    {
      columns: ['a', 'b'],
      parent: { schema: 'f', name: 'p`' },
      parentColumns: ['a', 'foreign'],
      onDelete: 'set null',
      onUpdate: 'cascade',
    },
    {
      columns: ['c'],
      parent: { schema: 'd', name: 't' },
      parentColumns: ['id'],
      onDelete: 'cascade',
      onUpdate: 'none',
    },
  ]);
  expect(hashedKeysOf(definition)).toBe(0);
});
