// @tier slow
// The promises and refusals of `docs/table-sync/copy-values.md`, for every way to copy.
import type { SqlRow } from '@quorate/sql';
import {
  type Change,
  pgTablesSource,
  reconcile,
  sqlTable,
  sqlTables,
  startSync,
  synchronize,
  type SyncSource,
} from '@quorate/table-sync';
import { describe, expect, it, onTestFinished } from 'vitest';
import { CHANGING, FITTING, on, pairsOf, textOf, UNFIT } from './copies-cases.js';
import { command, copyBy, copyServers, type Ends, type Member, MEMBERS } from './copies-support.js';
import { follow, logOf, type Place, postgresAt } from './sync-support.js';

const endsOf = await copyServers();

const MOOD = `create type mood as enum ('glad', 'sad')`;
const NUL = 'char(0 using utf8mb4)';
const CLEANING = {
  target: { zeroDatesAsNull: true, removeNul: true },
  flags: ['--zero-dates-as-null', '--remove-nul'],
};
const NONE = { repaired: 0, removed: 0, conflicts: [] };
/** One member for each pair of servers. */
const PAIRS_OF_SERVERS = MEMBERS.filter(({ path }) => path === 'command');

/** Creates a table on both sides, with the key `id` and the watermark `mark`. */
async function create({ source, copy }: Ends, table: string, columns: string, copyColumns = columns) {
  const definition = ({ db }: Place, list: string) =>
    `create table "${table}" (id int primary key, mark int, ${on(db.dialect, list)})`;
  await Promise.all([source.sql(definition(source, columns)), copy.sql(definition(copy, copyColumns))]);
}

/** The texts of some columns, given with their types, in the order of the keys. */
function textsOf({ db, sql }: Place, table: string, columns: Record<string, string>) {
  const list = Object.entries(columns).map(([name, type]) => textOf(db.dialect, name, on(db.dialect, type)));
  const settings =
    db.dialect === 'postgres' ? `set local timezone = 'UTC'; set local datestyle = 'ISO';` : '';
  return sql(`${settings} select ${list.join()} from "${table}" order by id`);
}

const naming = (table: string, column: string, key: string) =>
  expect.stringMatching(new RegExp(`column ${column} of row ["']${key}["'] of ["\`]${table}["\`]`));

describe.each(MEMBERS)('$name', (member: Member) => {
  const { path, from, to } = member;

  it.each(['default', 'managed'])('keeps every value that fits, with %s settings', async (settings) => {
    const ends = await endsOf(member, { isManaged: settings === 'managed' });
    const pairs = pairsOf(member, FITTING);
    if (to === 'postgres') await ends.copy.sql(MOOD);
    const list = (side: 'type' | 'copyType') => pairs.map((pair, at) => `c${at} ${pair[side]}`).join();
    await create(ends, 'item', list('type'), list('copyType'));
    const copy = copyBy(member, ends, ['item']);
    const row = pairs.map(({ literal }) => literal).join();
    expect(await copy.carry(`insert into item values (1, 1, ${row})`)).toBeUndefined();
    const set = pairs.map(({ literal }, at) => `c${at} = ${literal}`).join();
    expect(await copy.carry('insert into item (id, mark) values (2, 2)')).toBeUndefined();
    expect(await copy.carry(`update item set mark = 3, ${set} where id = 2`)).toBeUndefined();

    const columns = Object.fromEntries(pairs.map(({ copyType }, at) => [`c${at}`, copyType]));
    const labelled = (texts: unknown[]) =>
      pairs.map((pair, at) => `${pair.type} into ${pair.copyType}: ${String(texts[at])}`);
    const wanted = labelled(pairs.map(({ text }) => text));
    expect((await textsOf(ends.copy, 'item', columns)).map(labelled)).toEqual([wanted, wanted]);
  });

  it('refuses a value that would change or does not fit, and names its table, column and key', async () => {
    const ends = await endsOf(member);
    if (to === 'postgres') await ends.copy.sql(MOOD);
    const changing = pairsOf(member, CHANGING);
    // MariaDB's `json` is a text, which keeps every digit.
    if (to === 'mysql' && !endsOf.isMariadb)
      changing.push({ type: 'text', literal: `'[0.12345678901234567890]'`, copyType: 'json', text: '' });
    for (const [at, pair] of [...changing, ...pairsOf(member, UNFIT)].entries()) {
      const table = `t${at}`;
      await create(ends, table, `u int, v ${pair.type}, w int`, `u int, v ${pair.copyType}, w int`);
      const copy = copyBy(member, ends, [table]);
      const rows = ['null', 'null', pair.literal, 'null'].map((v, n) => `(${4709 + n}, 1, 1, ${v}, 1)`);
      const failure = await copy.carry(`insert into ${table} values ${rows.join()}`);
      await copy.stop();
      expect
        .soft(
          [failure, await ends.copy.sql(`select id from ${table}`)],
          `${pair.literal} of ${pair.type} into ${pair.copyType}`,
        )
        .toMatchObject([
          {
            message: naming(table, 'v', '4711'),
            ...(changing.includes(pair) && { code: 'VALUE_DOES_NOT_FIT' }),
          },
          [],
        ]);
    }
  });

  it('copies tables and columns that are named like the aliases in our SQL', async () => {
    const ends = await endsOf(member);
    const tables = [
      's',
      't',
      'v',
      'c',
      'p',
      'l',
      'd',
      'm',
      'found',
      'matches',
      'sync_updated',
      'sync_inserted',
      'sync_deleted',
      'sync_step0',
    ];
    const names = [
      ...tables,
      'c0',
      'c1',
      'part',
      'size',
      'total',
      'step',
      'sync_k0',
      'sync_t0',
      'sync_v1',
      'sync_hash',
      'sync_mark',
    ];
    for (const table of tables)
      for (const { sql } of [ends.source, ends.copy])
        await sql(
          `create table "${table}" (${names.map((name) => `"${name}" int`).join()}, mark int, primary key (c0, sync_k0))`,
        );
    const inAll = (statement: (table: string) => string) =>
      tables.map((table) => statement(`"${table}"`)).join(';');
    const row = (n: number) => `(${names.map((_, at) => n + at).join()}, 1)`;
    const copy = copyBy(member, ends, tables);
    expect(
      await copy.carry(inAll((table) => `insert into ${table} values ${[1, 2, 100].map(row).join()}`)),
    ).toBeUndefined();
    // A watermark does not see deletions.
    const deletion = (table: string) => (path === 'watermark' ? '' : `; delete from ${table} where s = 2`);
    expect(
      await copy.carry(
        inAll((table) => `update ${table} set t = 0, v = 0, c1 = 0, mark = 2 where s = 1${deletion(table)}`),
      ),
    ).toBeUndefined();
    const all = `${tables.map((table) => `select '${table}' as name, x.* from "${table}" as x`).join(' union all ')} order by 1, 2`;
    expect((await ends.copy.sql(all)).map(String).sort()).toEqual(
      (await ends.source.sql(all)).map(String).sort(),
    );
  });

  // Only these read a table page by page.
  it.runIf(path === 'watermark')('reads in the order of a key that is named like an alias', async () => {
    const ends = await endsOf(member);
    for (const { sql } of [ends.source, ends.copy])
      await sql('create table item (v int, sync_t1 int primary key)');
    await ends.source.sql('insert into item values (3, 1), (2, 2), (1, 3)');
    const from = sqlTable({ db: ends.source.db, table: 'item', batchSize: 1 });
    await synchronize({ name: 'n', from, to: sqlTable({ db: ends.copy.db, table: 'item' }) });
    expect(await ends.copy.sql('select v from item order by v')).toEqual([[1], [2], [3]]);
  });

  // No other source has tables without a key.
  it.runIf(member.isLog && from === 'postgres')(
    'copies a table without a key, with such columns and with other types',
    async () => {
      const ends = await endsOf(member);
      const columns = 'sync_text int, sync_number int, sync_hash int, sync_row int, sync_table int, c0 int';
      await ends.source.sql(
        `create table bag (${columns}, path text); alter table bag replica identity full`,
      );
      await ends.copy.sql(`create table bag (${columns}, path ${on(to, 'bytea | blob')})`);
      const copy = copyBy(member, ends, ['bag']);
      expect(
        await copy.carry(`insert into bag select n, n, n, n, n, n, 'a\\b' from generate_series(1, 2) as n`),
      ).toBeUndefined();
      expect(await copy.carry('delete from bag where c0 = 1')).toBeUndefined();
      expect(await ends.copy.sql('select c0, path from bag')).toEqual([[2, Buffer.from('a\\b')]]);
    },
  );

  it('refuses a copy that lacks a table or a column, or has triggers', async () => {
    const ends = await endsOf(member);
    const refusal = (table: string, target = {}) =>
      copyBy(member, ends, [table], { target }).carry(`insert into ${table} (id, mark) values (1, 1)`);
    await ends.source.sql('create table absent (id int primary key, mark int)');
    expect(await refusal('absent')).toMatchObject({ code: 'TABLE_MISSING' });
    await create(ends, 'narrow', 'v int, w int', 'v int');
    expect(await refusal('narrow')).toMatchObject({ code: 'COLUMN_MISSING' });
    await create(ends, 'proto', '__proto__ int');
    expect(await refusal('proto')).toMatchObject({ code: 'COLUMN_MISSING' });

    for (const table of ['fired', 'allowed']) {
      await create(ends, table, 'v int');
      await ends.copy.sql(
        to === 'postgres'
          ? `create trigger ${table} before update on ${table} for each row execute function suppress_redundant_updates_trigger()`
          : `create trigger ${table} before update on ${table} for each row set new.v = 1`,
      );
    }
    const fired = copyBy(member, ends, ['fired']);
    const failure = await fired.carry('insert into fired (id, mark) values (1, 1)');
    expect(failure).toMatchObject({ code: 'TABLE_HAS_TRIGGERS' });
    if (path !== 'command') expect(await refusal('allowed', { allowTriggers: true })).toBeUndefined();
  });

  it('refuses a row that a constraint refuses', async () => {
    const ends = await endsOf(member);
    await create(ends, 'item', 'v int', 'v int, constraint small check (v < 5)');
    const failure = await copyBy(member, ends, ['item']).carry(
      'insert into item values (1, 1, 1), (2, 1, 7)',
    );
    expect([failure?.message, await ends.copy.sql('select id from item')]).toEqual([
      expect.stringContaining('small'),
      [],
    ]);
  });

  it.runIf(from === 'postgres')('refuses a source table of which the role sees only a part', async () => {
    const ends = await endsOf(member);
    await create(ends, 'item', 'v int');
    const role = `reader_${path}_${to}`;
    await ends.source
      .sql(`create role ${role} login replication password 'reader'; grant pg_read_all_data to ${role};
      alter table item enable row level security; create policy own on item using (id = 1)`);
    const url = Object.assign(new URL(ends.source.url), { username: role, password: 'reader' }).href;
    const source = { ...postgresAt(url), sql: ends.source.sql };
    const failure = await copyBy(member, { ...ends, source }, ['item']).carry(
      'insert into item values (1, 1, 1), (2, 1, 1)',
    );
    expect(failure).toMatchObject({ code: 'TABLE_UNREADABLE' });
  });

  it('stores bytes in a text column as their UTF-8 or refuses them, and reads the table again when the column holds bytes', async () => {
    const ends = await endsOf(member);
    await create(ends, 'page', 'title bytea | title varbinary(99)', 'title text');
    const copy = copyBy(member, ends, ['page']);
    const bytes = (hex: string) => (from === 'postgres' ? `'\\x${hex}'` : `x'${hex}'`);
    expect(await copy.carry(`insert into page values (1, 1, ${bytes('4772c3bc')})`)).toBeUndefined();
    expect(await copy.carry(`insert into page values (2, 2, ${bytes('5c7834')})`)).toBeUndefined();
    expect(await textsOf(ends.copy, 'page', { title: 'text' })).toEqual([['Grü'], ['\\x4']]);
    expect((await command(ends, '--tables', 'page', '--compare')).code).toBe(0);
    expect(await copy.carry(`insert into page values (3, 3, ${bytes('89ff')})`)).toMatchObject({
      code: 'VALUE_DOES_NOT_FIT',
      message: expect.stringMatching(/column title.*not UTF-8/),
    });

    await ends.copy.sql(
      to === 'postgres'
        ? `alter table page alter title type bytea using 'lost'`
        : `alter table page modify title blob`,
    );
    if (to === 'mysql') await ends.copy.sql(`update page set title = 'lost'`);
    expect(await copy.carry(`insert into page values (4, 4, 'User')`)).toBeUndefined();
    await expect
      .poll(() => textsOf(ends.copy, 'page', { title: 'bytea | blob' }), { timeout: 30_000 })
      .toEqual([['4772c3bc'], ['5c7834'], ['89ff'], ['55736572']]);
  });

  it('continues once the copy has the type that the source was migrated to', async () => {
    const ends = await endsOf(member);
    await create(ends, 'item', 'zip int');
    const copy = copyBy(member, ends, ['item']);
    const migration = 'alter table item alter zip type text | alter table item modify zip text';
    expect(await copy.carry('insert into item values (1, 1, 80331)')).toBeUndefined();
    expect(await copy.carry(`${on(from, migration)}; insert into item values (2, 2, '01067')`)).toMatchObject(
      {
        code: 'VALUE_DOES_NOT_FIT',
      },
    );
    await ends.copy.sql(on(to, migration));
    expect(await copy.carry(`insert into item values (3, 3, '01069')`)).toBeUndefined();
    await expect
      .poll(() => textsOf(ends.copy, 'item', { zip: 'text' }), { timeout: 30_000 })
      .toEqual([['80331'], ['01067'], ['01069']]);
  });

  // The command has no checks of the user's.
  it.runIf(path !== 'command')(
    'stores what `validate` has converted, and judges the other values',
    async () => {
      const ends = await endsOf(member);
      await create(
        ends,
        'item',
        'flags bit(4), mask int, data text, zip text',
        `flags int, mask bit(4), data ${on(to, 'bytea | blob')}, zip int`,
      );
      const validate = ({ row }: Change<SqlRow>) => {
        if (row !== undefined && 'flags' in row)
          Object.assign(row, { flags: '10', mask: '1010', data: '\\x41' });
        return undefined;
      };
      const copy = copyBy(member, ends, ['item'], { checks: { validate, quarantine: () => {} } });
      expect(await copy.carry(`insert into item values (1, 1, b'1010', 10, 'QQ==', '7')`)).toBeUndefined();
      const [texts] = await textsOf(ends.copy, 'item', { flags: 'int', mask: 'bit', data: 'bytea | blob' });
      expect(texts).toEqual(['10', on(to, '1010 | 10'), '41']);
      expect(await copy.carry(`insert into item values (2, 2, b'1010', 10, 'QQ==', '007')`)).toMatchObject({
        message: naming('item', 'zip', '2'),
      });
    },
  );

  // PostgreSQL has neither dates of zeros nor NUL.
  describe.runIf(from === 'mysql')('dates of zeros and NUL', () => {
    const COLUMNS = 'day date, at datetime, stamp timestamp null, body text, raw text, doc json';
    const COPIED = `day date, at timestamp, stamp timestamptz, body text, raw bytea, doc jsonb | ${COLUMNS.replace('raw text', 'raw blob')}`;
    const ZEROS = `'0000-00-00', '0000-00-00 00:00:00', '0000-00-00 00:00:00'`;

    it('become null and are removed, on request; a column of bytes keeps NUL', async () => {
      const ends = await endsOf(member);
      await create(ends, 'post', COLUMNS, COPIED);
      const copy = copyBy(member, ends, ['post'], CLEANING);
      const text = `concat('A\\B', ${NUL}, '*', ${NUL})`;
      expect(
        await copy.carry(
          `insert into post values (1, 1, ${ZEROS}, ${text}, ${text}, '["a\\u0000", "\\\\u0000"]')`,
        ),
      ).toBeUndefined();
      const columns = { day: '', at: '', stamp: '', body: '', raw: 'bytea | blob', doc: '' };
      expect(await textsOf(ends.copy, 'post', columns)).toEqual([
        [null, null, null, 'A\\B*', '415c42002a00', '["a", "\\\\u0000"]'],
      ]);
      expect((await command(ends, '--tables', 'post', '--compare', ...CLEANING.flags)).code).toBe(0);
      for (const flag of CLEANING.flags)
        expect((await command(ends, '--tables', 'post', '--compare', flag)).errors.at(-1)).toContain(
          'TABLES_DIFFER',
        );
    });

    it.runIf(to === 'postgres')('are refused with advice that works', async () => {
      const ends = await endsOf(member);
      const refusal = async (table: string, options = {}) =>
        (
          await copyBy(member, ends, [table], options).carry(
            `insert into ${table} select * from ${table}_rows`,
          )
        )?.message;
      const prepare = async (table: string, type: string, value: string, copyType: string) => {
        await create(ends, table, `v ${type}`, `v ${copyType}`);
        await ends.source.sql(
          `create table ${table}_rows like ${table}; insert into ${table}_rows values (1, 1, ${value})`,
        );
      };
      await prepare('zeros', 'date', `'0000-00-00'`, 'date');
      expect(await refusal('zeros')).toMatch(/--zero-dates-as-null/);
      await prepare('required', 'date', `'0000-00-00'`, 'date not null');
      expect(await refusal('required', CLEANING)).toMatch(/column v of row .1.*drop not null/s);
      await prepare('partial', 'date', `'2024-02-00'`, 'date');
      expect(await refusal('partial', CLEANING)).toMatch(/column v of row .1.*correct/is);
      await prepare('nul', 'text', NUL, 'text');
      expect(await refusal('nul')).toMatch(/--remove-nul.*bytea/s);
      await prepare('bytes', 'text', NUL, 'bytea');
      expect([await refusal('bytes'), await textsOf(ends.copy, 'bytes', { v: 'bytea' })]).toEqual([
        undefined,
        [['00']],
      ]);
    });

    it('stay in a key', async () => {
      const ends = await endsOf(member);
      for (const [table, type, value] of [
        ['days', 'date', `'0000-00-00'`],
        ['words', 'varchar(9)', `concat('a', ${NUL})`],
      ] as const) {
        for (const { sql } of [ends.source, ends.copy])
          await sql(`create table ${table} (id ${type} primary key, mark int)`);
        const failure = await copyBy(member, ends, [table], CLEANING).carry(
          `insert into ${table} values (${value}, 1)`,
        );
        const keys = `select ${to === 'mysql' ? 'hex(concat(id))' : 'id'} from ${table}`;
        expect([failure?.message, await ends.copy.sql(keys)]).toEqual(
          to === 'mysql'
            ? [undefined, await ends.source.sql(keys)]
            : [expect.stringMatching(/column id of row .*a key/s), []],
        );
      }
    });
  });

  it.runIf(member.isLog)('deletes no other row for a key that the copy has refused', async () => {
    const ends = await endsOf(member);
    await ends.source.sql('create table item (id varchar(9) primary key, mark int)');
    await ends.copy.sql('create table item (id int primary key, mark int)');
    const copy = copyBy(member, ends, ['item']);
    expect(await copy.carry(`insert into item values ('7', 1)`)).toBeUndefined();
    expect(await copy.carry(`insert into item values ('007', 2)`)).toMatchObject({
      code: 'VALUE_DOES_NOT_FIT',
    });
    expect(await copy.carry(`delete from item where id = '007'`)).toBeUndefined();
    expect(await ends.copy.sql('select id, mark from item')).toEqual([[7, 1]]);
  });
});

describe.each(PAIRS_OF_SERVERS)('a comparison from $from to $to', (member) => {
  const sidesOf = ({ source, copy }: Ends, table: string) => ({
    from: sqlTable({ db: source.db, table }),
    to: sqlTable({ db: copy.db, table }),
  });

  it('takes other spellings of a value for equal', async () => {
    const ends = await endsOf(member);
    if (member.to === 'postgres') await ends.copy.sql(MOOD);
    for (const [at, { type, literal, copyType }] of pairsOf(member, FITTING).entries()) {
      await create(ends, `t${at}`, `v ${type}`, `v ${copyType}`);
      await ends.source.sql(`insert into t${at} values (1, 1, ${literal})`);
      const sides = sidesOf(ends, `t${at}`);
      await reconcile(sides);
      expect
        .soft(await reconcile({ ...sides, dryRun: true }), `${literal} of ${type} into ${copyType}`)
        .toEqual(NONE);
    }
  });

  it('does not take a changed value for equal', async () => {
    const ends = await endsOf(member);
    const stored = [
      ['varchar(9)', `'01067'`, 'int', '1067'],
      ['text', `'007'`, 'float8 | double', '7'],
      ['bit(3)', `b'101'`, 'int', '101'],
      ['int', '10', 'bit(2)', `b'10'`],
      ['text', `'\\x41'`, 'bytea | blob', `'B'`],
    ] as const;
    for (const [at, { type, literal, copyType, text }] of pairsOf(member, stored).entries()) {
      await create(ends, `t${at}`, `v ${type}`, `v ${copyType}`);
      await ends.source.sql(`insert into t${at} values (1, 1, ${literal})`);
      await ends.copy.sql(`insert into t${at} values (1, 1, ${text})`);
      const { errors } = await command(ends, '--tables', `t${at}`, '--compare');
      expect.soft(errors.at(-1), `${type} into ${copyType}`).toContain('1 missing or different rows');
    }
  });

  it('judges a key that has another name in the copy', async () => {
    const { source, copy } = await endsOf(member);
    await source.sql(
      `create table item (code varchar(9) primary key, v int); insert into item values ('007', 1)`,
    );
    await copy.sql('create table item (id int primary key, v int)');
    const from = sqlTable({ db: source.db, table: 'item' });
    const to = sqlTable({ db: copy.db, table: 'item', columns: ['v'] });
    await expect(synchronize({ name: 'n', from, to })).rejects.toMatchObject({
      message: naming('item', 'id', '007'),
    });
  });

  it('leaves the values of a source without types, and of one that the user wraps, to the copy', async () => {
    const ends = await endsOf(member);
    await create(ends, 'item', 'v bit(4)', 'v int');
    await ends.source.sql(`insert into item values (1, 1, b'1010')`);
    const { from, to } = sidesOf(ends, 'item');
    const converting: SyncSource<SqlRow> = {
      async *collect(...given) {
        for await (const batch of from.collect(...given))
          yield {
            ...batch,
            changes: batch.changes.map((change) => ({ ...change, row: { ...change.row, v: '10' } })),
          };
      },
    };
    await synchronize({ name: 'wrapped', from: converting, to });
    await to.apply([{ key: '2', version: undefined, row: { v: '007' } }]);
    expect(await ends.copy.sql('select v from item order by id')).toEqual([[10], [7]]);
  });
});

it.each(['postgres', 'mysql'] as const)(
  'checksums prove values that fit equal, and no changed one: %s',
  async (to) => {
    const member = { from: 'postgres', to } as const;
    const ends = await endsOf(member);
    const pairs = pairsOf(member, FITTING);
    if (to === 'postgres') await ends.copy.sql(MOOD);
    const list = (side: 'type' | 'copyType') => pairs.map((pair, at) => `c${at} ${pair[side]}`).join();
    await create(ends, 'item', list('type'), list('copyType'));
    await create(ends, 'zip', 'v text', 'v int');
    await ends.source.sql(`insert into item values (1, 1, ${pairs.map(({ literal }) => literal).join()});
    insert into zip values (1, 1, '1067'); create publication p for table item, zip`);
    const log = logOf(ends.source);
    const target = sqlTables({ db: ends.copy.db });
    const load = follow(ends.source, target, log);
    await load.caughtUp();
    await load.stop();
    await ends.source.sql(`insert into zip values (2, 1, '01067')`);
    // A wrapped source has no types, so the copy stores the changed value.
    const unjudged = follow(ends.source, target, log, {
      from: { collect: (...given) => pgTablesSource(log).collect(...given) },
    });
    await unjudged.caughtUp();
    await unjudged.stop();

    const from = pgTablesSource({ ...log, compare: { everyMs: 50, share: 1, repair: false } });
    const sync = startSync({ name: log.slot, from, to: target, onError: () => {} });
    onTestFinished(() => sync.close({ drainMs: 0 }));
    const outcomes = () =>
      sync
        .health()
        .tables?.map(({ table, verifiedAtMs, differsSinceMs }) => [
          table,
          verifiedAtMs !== undefined,
          differsSinceMs !== undefined,
        ]);
    await expect.poll(outcomes, { timeout: 30_000 }).toEqual([
      ['item', true, false],
      ['zip', false, true],
    ]);
  },
);

describe('--prepare', () => {
  const prepare = (ends: Ends, ...flags: string[]) =>
    command(ends, '--follow', 'p', '--tables', 'post', '--prepare', ...flags);

  it.each(['postgres', 'mysql'] as const)(
    'lets dates be null for --zero-dates-as-null, except in a key: %s',
    async (to) => {
      const member: Member = { name: 'load', path: 'load', from: 'mysql', to, isLog: true };
      const ends = await endsOf(member);
      await ends.source.sql(
        'create table post (day date primary key, at datetime not null, body text not null)',
      );
      const { code, out } = await prepare(ends, ...CLEANING.flags);
      expect([code, out.match(/not null/g)?.length, out.includes('--remove-nul')]).toEqual([0, 2, false]);
      if (to === 'postgres') expect((await prepare(ends)).out).toMatch(/--zero-dates-as-null.*--remove-nul/s);
      await ends.copy.sql(out.replace(/^--.*/gm, '').trim());
      const copy = copyBy(member, ends, ['post'], CLEANING);
      expect(
        await copy.carry(`insert into post values ('2024-01-02', '0000-00-00', ${NUL})`),
      ).toBeUndefined();
      expect(await ends.copy.sql('select at, body from post')).toEqual([[null, '']]);
    },
  );

  it('names the dates of an existing table that cannot be null', async () => {
    const ends = await endsOf({ from: 'mysql', to: 'postgres' });
    await create(ends, 'post', 'at date not null, other date');
    expect((await prepare(ends, '--zero-dates-as-null')).out).toMatch(/drop not null.* post\.at\./);
  });
});

it('the flags for dates of zeros and NUL are refused where they have no effect', async () => {
  const ends = await endsOf({ from: 'postgres', to: 'postgres' });
  for (const flag of CLEANING.flags)
    expect((await command(ends, '--tables', 'item', flag)).errors.join()).toMatch(/INVALID_OPTION.*MySQL/);
});

it.each(PAIRS_OF_SERVERS)(
  'a repair replaces the hex digits that 1.6.0 stored for bytes, from $from to $to',
  async (member) => {
    const ends = await endsOf(member);
    await create(ends, 'page', 'title bytea | title blob', 'title text');
    await ends.source.sql(`insert into page values (1, 1, 'Main')`);
    await ends.copy.sql(`insert into page values (1, 1, '\\x4d61696e')`);
    expect((await command(ends, '--tables', 'page', '--repair')).out).toContain('repaired=1');
    expect(await textsOf(ends.copy, 'page', { title: 'text' })).toEqual([['Main']]);
  },
);

it.each(PAIRS_OF_SERVERS)('only --repair writes a table that has rows, from $from to $to', async (member) => {
  const ends = await endsOf(member);
  for (const table of ['fresh', 'used']) await create(ends, table, 'v int');
  await ends.source.sql('insert into fresh values (1, 1, 1); insert into used values (1, 1, 1), (2, 1, 1)');
  await ends.copy.sql('insert into used values (1, 1, 7), (2, 1, 1), (3, 1, 1)');
  const rowsOf = (table: string) => textsOf(ends.copy, table, { v: 'int' });
  const refused = await command(ends, '--tables', 'fresh,used');
  expect(refused.code).toBe(1);
  expect(refused.errors.at(-1)).toMatch(
    /TARGET_NOT_EMPTY.* write 1 and delete 1 rows of used; fill fresh.*--repair/,
  );
  expect([await rowsOf('fresh'), await rowsOf('used')]).toEqual([[], [['7'], ['1'], ['1']]]);

  expect((await command(ends, '--tables', 'used', '--repair')).code).toBe(0);
  // A table that is equal already needs no flag.
  expect((await command(ends, '--tables', 'fresh,used')).code).toBe(0);
  expect([await rowsOf('fresh'), await rowsOf('used')]).toEqual([[['1']], [['1'], ['1']]]);
});
