// @tier slow
import { describe, expect, it } from 'vitest';
import { reconcile, sqlTable, startSync, synchronize } from '../../src/index.js';
import { foreignKeysTo } from '../../src/tables/foreign-keys.js';
import { Table } from '../../src/tables/table.js';
import { command, copyBy, copyServers, type Ends, type Member, MEMBERS } from './copies-support.js';
import type { Place } from './sync-support.js';

const endsOf = await copyServers();

const member = (key: string) =>
  `create table member (id int not null, code int not null, name varchar(9), mark int, constraint pk primary key (${key}))`;
const ROWS = `insert into member values (1, 3, 'Ann', 1), (2, 1, 'Bob', 2), (3, 2, 'Cy', 3)`;
const STORED = ['1 Ann', '2 Bob', '3 Cy'];
const ANN_LEAVES = `delete from member where name = 'Ann'`;
const REFUSAL = {
  code: 'KEY_UNSUITABLE',
  message: expect.stringMatching(/the key of member is \(\w+\) in the source and \(\w+\) in the copy/),
};

const lines = async ({ sql }: Place, query = 'select id, name from member') =>
  (await sql(query)).map((row) => row.join(' ')).sort();
const rekey = ({ db }: Place, key: string) =>
  `alter table member drop ${db.dialect === 'postgres' ? 'constraint pk' : 'primary key'}, add primary key (${key})`;

async function create(one: Member, original: string, copied = original): Promise<Ends> {
  const ends = await endsOf(one, { isManaged: copied.includes('primary key') });
  await Promise.all([ends.source.sql(original), ends.copy.sql(copied)]);
  return ends;
}

/** The options of a target that leaves out the column `code`. */
const withoutCode = ({ isLog }: Member, columns = ['name', 'mark']) => ({
  target: isLog
    ? { copyOf: ({ name }) => ({ table: name, ...(name === 'member' && { columns }) }) }
    : { columns },
});

describe.each(MEMBERS)('$name', (one) => {
  const { path, isLog } = one;
  const follows = path === 'changes' || path === 'watermark';

  it('refuses a key that is another column of the source', async () => {
    const ends = await create(one, member('code'), member('id'));
    expect(await copyBy(one, ends, ['member']).carry(ROWS)).toEqual(REFUSAL);
    expect(await lines(ends.copy)).toEqual([]);
  });

  if (path !== 'load')
    it('refuses a new key of the source, until the copy has it too', async () => {
      const ends = await create(one, member('id'));
      const { carry } = copyBy(one, ends, ['member']);
      expect(await carry(ROWS)).toBeUndefined();
      const writes = `${ANN_LEAVES}; insert into member values (4, 9, 'Di', 4)`;
      expect(await carry(`${rekey(ends.source, 'code')}; ${writes}`)).toEqual(REFUSAL);
      expect(await lines(ends.copy)).toEqual(STORED);

      await ends.copy.sql(rekey(ends.copy, 'code'));
      expect(await carry('select 1')).toBeUndefined();
      expect(await lines(ends.copy)).toEqual([...STORED.slice(path === 'watermark' ? 0 : 1), '4 Di']);
    });

  if (path === 'changes')
    it('deletes no other row after the copy has got a new key', async () => {
      const ends = await create(one, member('id'));
      const { carry } = copyBy(one, ends, ['member']);
      await carry(ROWS);
      await nextSecond(ends.copy);
      await ends.copy.sql(rekey(ends.copy, 'code'));
      expect(await carry(ANN_LEAVES)).toEqual(REFUSAL);
      expect(await lines(ends.copy)).toEqual(STORED);
    });

  if (follows)
    it('refuses a new key of the source that the copy leaves out', async () => {
      const ends = await create(one, member('id'), member('id').replace('code int not null,', ''));
      const { carry } = copyBy(one, ends, ['member'], withoutCode(one));
      expect(await carry(ROWS)).toBeUndefined();
      const writes = `${ANN_LEAVES}; insert into member values (4, 9, 'Di', 4)`;
      expect(await carry(`${rekey(ends.source, 'code')}; ${writes}`)).toEqual(REFUSAL);
      expect(await lines(ends.copy)).toEqual(STORED);
    });

  it('accepts another key while both columns have the same values', async () => {
    const ends = await create(one, member('code'), member('id'));
    const { carry } = copyBy(one, ends, ['member']);
    expect(await carry(`insert into member values (1, 1, 'Ann', 1), (2, 2, 'Bob', 2)`)).toBeUndefined();
    expect(await carry(`${ANN_LEAVES}; update member set name = 'Bo', mark = 3`)).toBeUndefined();
    expect(await lines(ends.copy)).toEqual(path === 'watermark' ? ['1 Ann', '2 Bo'] : ['2 Bo']);
    expect(await carry('update member set id = 5, mark = 4')).toEqual(REFUSAL);
  });

  if (path !== 'command')
    it.each(['member_id', 'id'])(
      'takes the key %s for the key of the source if it leaves that out',
      async (key) => {
        const ends = await create(
          one,
          member('code'),
          `create table member (${key} int primary key, name varchar(9), mark int)`,
        );
        const { carry } = copyBy(one, ends, ['member'], withoutCode(one));
        // The load of a log into PostgreSQL would fill the key from the source's `id`, and its changes from `code`.
        const isAmbiguous = key === 'id' && isLog && one.to === 'postgres';
        expect(await carry(ROWS)).toEqual(isAmbiguous ? REFUSAL : undefined);
        if (isAmbiguous) return;
        expect(await carry(`${ANN_LEAVES} and ${path !== 'watermark'}`)).toBeUndefined();
        expect(await lines(ends.copy, `select ${key}, name from member`)).toEqual(
          await lines(ends.source, 'select code, name from member'),
        );
      },
    );

  if (path === 'command')
    it('--compare and --prepare name the key, too', async () => {
      const ends = await create(one, `${member('code')}; ${ROWS}`, member('id'));
      if (one.from === 'postgres') await ends.source.sql('create publication shop for table member');
      for (const flags of [['--compare'], ['--follow', 'shop', '--prepare']]) {
        const { code, errors } = await command(ends, '--tables', 'member', ...flags);
        expect([code, errors.join()]).toEqual([1, REFUSAL.message]);
      }
    });

  if (path === 'changes')
    it.each(['stopped', 'running'])('fills a table that is created again while %s', async (state) => {
      const ends = await create(one, member('id'));
      const { carry, stop, reports } = copyBy(one, ends, ['member']);
      await carry(ROWS);
      if (state === 'stopped') await stop();
      await nextSecond(ends.copy);
      await ends.copy.sql(`drop table member; ${member('id')}`);
      expect(await carry(`insert into member values (4, 9, 'Di', 4)`)).toBeUndefined();
      await expect.poll(() => lines(ends.copy), { interval: 20 }).toEqual([...STORED, '4 Di']);
      expect(reports).toEqual([expect.stringMatching(/COPY_OUTDATED.*created again/)]);
    });

  if (path === 'watermark')
    describe('with a new table in the copy', () => {
      const DI = `insert into member values (4, 9, 'Di', 4)`;
      const reportOf = (table: string) =>
        expect.stringMatching(`COPY_DIFFERS.*${table}. was empty.*reconcile.*new .name.`);
      const unnamedKey = (table: string) =>
        `create table ${table} (id int primary key, code int, name varchar(9), mark int)`;

      async function exported(original = member('id')) {
        const ends = await create(one, `${original}; ${ROWS}`, member('id'));
        const reports: string[] = [];
        const onError = (error: Error) => void reports.push(error.message);
        const from = sqlTable({ db: ends.source.db, table: 'member', watermark: 'mark' });
        const to = (table = 'member') => sqlTable({ db: ends.copy.db, table, onError });
        await synchronize({ name: 'export', from, to: to() });
        await nextSecond(ends.copy);
        return { ...ends, from, to, reports, onError };
      }

      it.each([
        ['dropped', 'member', `drop table member; ${member('id')}`],
        ['rotated', 'member', `alter table member rename to january; ${unnamedKey('member')}`],
        ['left for another', 'february', unnamedKey('february')],
        ...(one.to === 'mysql' ? [['optimized', 'member', 'delete from member; optimize table member']] : []),
      ])('continues, and reports once, after the table was %s', async (_, table, statements) => {
        const { source, copy, from, to, reports } = await exported();
        await copy.sql(statements);
        for (const insert of [DI, `insert into member values (5, 8, 'Ed', 5)`]) {
          await source.sql(insert);
          expect(await synchronize({ name: 'export', from, to: to(table) })).toMatchObject({ collected: 1 });
        }
        expect(await lines(copy, `select id, name from ${table}`)).toEqual(['4 Di', '5 Ed']);
        expect(reports).toEqual([reportOf(table)]);
      });

      it.each(['reconcile', 'a new name'])('fills it by %s, as the report advises', async (way) => {
        const { source, copy, from, to } = await exported();
        await Promise.all([copy.sql(`drop table member; ${member('id')}`), source.sql(DI)]);
        await synchronize({ name: 'export', from, to: to() });
        await (way === 'reconcile'
          ? reconcile({ from, to: to() })
          : synchronize({ name: 'new', from, to: to() }));
        expect(await lines(copy)).toEqual([...STORED, '4 Di']);
      });

      it('reports each rotation to a running startSync', async () => {
        const { source, copy, from, reports, onError } = await exported();
        const to = sqlTable({ db: copy.db, table: 'member' });
        await using sync = startSync({ name: 'export', from, to, onError, pollMs: 10 });
        for (const id of [4, 5]) {
          await nextSecond(copy);
          await copy.sql(`alter table member rename to before_${id}; ${unnamedKey('member')}`);
          await source.sql(`insert into member values (${id}, ${id}, 'Di', ${id})`);
          await expect.poll(() => lines(copy), { interval: 20 }).toEqual([`${id} Di`]);
        }
        await sync.close();
        expect(reports).toEqual([reportOf('member'), reportOf('member')]);
      });

      it('does not report it for a batch that is refused', async () => {
        const { source, copy, from, to, reports } = await exported();
        const checked = `alter table member add constraint low check (code < 9)`;
        await Promise.all([copy.sql(`drop table member; ${member('id')}; ${checked}`), source.sql(DI)]);
        await expect(synchronize({ name: 'export', from, to: to() })).rejects.toThrow(/low/);
        await copy.sql('alter table member drop constraint low');
        await synchronize({ name: 'export', from, to: to() });
        expect([reports, await lines(copy)]).toEqual([[reportOf('member')], ['4 Di']]);
      });

      it('continues although the new table has a corrected type', async () => {
        const textual = member('id').replace('code int', 'code varchar(9)');
        const { source, copy, from, to, reports } = await exported(textual);
        await Promise.all([copy.sql(`drop table member; ${textual}`), source.sql(DI)]);
        await synchronize({ name: 'export', from, to: to() });
        expect([reports, await lines(copy)]).toEqual([[reportOf('member')], ['4 Di']]);
      });
    });

  if (path === 'watermark' && one.to === 'postgres')
    it('does not load a table again whose columns were only widened', async () => {
      const wide = 'create table member (id bigint primary key, code int, name text, mark int)';
      const ends = await create(one, wide, member('id'));
      const { carry } = copyBy(one, ends, ['member']);
      await carry(ROWS);
      await ends.copy.sql(
        'delete from member where id = 1; alter table member alter id type bigint, alter name type text',
      );
      expect(await carry(`insert into member values (4, 9, 'Di', 4)`)).toBeUndefined();
      expect(await lines(ends.copy)).toEqual(['2 Bob', '3 Cy', '4 Di']);
    });

  if (follows && one.to === 'mysql')
    it('does not load a table again that was only altered', async () => {
      const ends = await create(one, member('id'));
      const { carry, reports } = copyBy(one, ends, ['member']);
      await carry(ROWS);
      await nextSecond(ends.copy);
      await ends.copy.sql(`update member set name = 'own' where id = 1; alter table member force`);
      expect(await carry(`insert into member values (4, 9, 'Di', 4)`)).toBeUndefined();
      expect([reports, await lines(ends.copy)]).toEqual([[], ['1 own', '2 Bob', '3 Cy', '4 Di']]);
    });

  if (follows && isLog && one.to === 'mysql')
    it('says that an empty table may only have been altered', async () => {
      const ends = await create(one, member('id'));
      const { carry, reports } = copyBy(one, ends, ['member']);
      await carry('delete from member');
      await nextSecond(ends.copy);
      await ends.copy.sql('alter table member force');
      expect(await carry(ROWS)).toBeUndefined();
      await expect.poll(() => lines(ends.copy), { interval: 20 }).toEqual(STORED);
      expect(reports).toEqual([expect.stringMatching(/COPY_OUTDATED.*is empty, and was altered or/)]);
    });

  if (path === 'reload' && one.to === 'mysql')
    it('merges into tables whose dates default to zeros, on a server that requires primary keys', async () => {
      const post = `create table post (id int primary key, place int not null unique, parent int, after int)`;
      const ends = await create(
        one,
        post,
        `${post}; alter table post add own datetime not null default '0000-00-00 00:00:00',
          add foreign key (parent) references post (id), add foreign key (after) references post (place)`,
      );
      const { carry } = copyBy(one, ends, ['post']);
      const changes = [
        'insert into post values (1, 1, null, null), (2, 2, 1, null), (3, 3, 1, 1), (4, 4, 3, 3)',
        'update post set place = 0 where id = 1; update post set place = 1 where id = 2; update post set place = 2 where id = 1',
        'delete from post where id > 2',
      ];
      for (const statements of changes) {
        expect(await carry(statements)).toBeUndefined();
        const all = 'select id, place, parent, after from post';
        expect(await lines(ends.copy, all)).toEqual(await lines(ends.source, all));
      }
    });

  if (one.from === 'mysql' && (isLog || path === 'command'))
    describe('without a primary key', () => {
      // The server takes the first unique key that is neither nullable nor a prefix: here `zone`, and not `account`.
      const SEAT = `create table seat (note int, label varchar(9) not null, zone int not null, place int not null, account int not null, n int,
      unique (note), unique (label(2)), unique (zone, place), unique (account))`;
      const ALL = 'select zone, place, account, n from seat';

      it.each(['primary key', 'unique'])('follows the key that the server uses into a %s', async (key) => {
        const ends = await create(
          one,
          SEAT,
          `create table seat (note int, label varchar(9), zone int not null, place int not null, account int, n int, ${key} (zone, place))`,
        );
        const { carry, reports } = copyBy(one, ends, ['seat']);
        for (const statements of [
          `insert into seat values (null, 'a', 1, 1, 7, 0), (null, 'b', 1, 2, 8, 0), (null, 'c', 2, 1, 9, 0)`,
          'update seat set n = 1 where account = 7; update seat set account = 6 where account = 8',
          'update seat set place = 5 where account = 7; delete from seat where account = 9',
        ]) {
          expect(await carry(`set binlog_row_image = minimal; ${statements}`)).toBeUndefined();
          expect(await lines(ends.copy, ALL)).toEqual(await lines(ends.source, ALL));
        }
        if (path === 'changes') expect(reports).toEqual([]);
      });

      if (path === 'load')
        it('--prepare gives the copy that key, and lists a table that has none', async () => {
          const ends = await create(
            one,
            `${SEAT}; create table loose (id int unique, a text not null, unique (a(9)))`,
            'select 1',
          );
          const { code, out, errors } = await command(
            ends,
            '--follow',
            'shop',
            '--tables',
            'seat,loose',
            '--prepare',
          );
          expect(out).toMatch(/primary key \(.zone., .place.\)/);
          expect([code, errors.join()]).toEqual([
            1,
            expect.stringMatching(/yet:\s+- KEY_UNSUITABLE: loose has no primary key.*$/),
          ]);
        });
    });
});

/** MySQL tells the age of a table in whole seconds. */
async function nextSecond({ db, sql }: Place): Promise<void> {
  if (db.dialect === 'mysql') await sql('do sleep(1.02 - microsecond(now(6)) / 1e6)');
}

it('reads the foreign keys to a table with statements that PostgreSQL does not compile', async () => {
  const tables = Array.from({ length: 60 }, (_, at) => `t${at}`);
  const schema = tables
    .map(
      (name, at) =>
        `create table ${name} (id int primary key, a int references t${at >> 1}, b int references t${at >> 2})`,
    )
    .join(';');
  const ends = await endsOf({ from: 'postgres', to: 'postgres' });
  await ends.copy.sql(schema);
  const plans: string[] = [];
  const explaining = {
    dialect: 'postgres' as const,
    async query(text: string, values: unknown[]) {
      plans.push(JSON.stringify((await ends.copy.db.query(`explain ${text}`, values)).rows));
      return ends.copy.db.query(text, values);
    },
  };
  const keys = await foreignKeysTo(explaining, await Table.read(explaining, { table: 't5' }));
  expect(keys.map(({ table }) => table)).toEqual(['t10', 't11', 't20', 't21', 't22', 't23']);
  // The default of `jit_above_cost`.
  for (const plan of plans) expect(Number(/\.\.([\d.]+)/.exec(plan)?.[1])).toBeLessThan(100_000);
});
