// @tier slow
// Copies that compare themselves with their source, and get past writes that they refuse.
import { QuorateError, sleep, systemRuntime } from '@quorate/runtime';
import type { SqlRow } from '@quorate/sql';
import {
  type ChangeBatch,
  OutboxError,
  pgTablesSource,
  type PgTablesSourceOptions,
  remoteTarget,
  serveTarget,
  sqlTables,
  startSync,
  type SyncSource,
  type SyncTarget,
} from '@quorate/table-sync';
import { main } from '@quorate/table-sync/cli';
import { isolated, startPostgres } from '@quorate/testing';
import pg from 'pg';
import { afterAll, describe, expect, it, onTestFinished } from 'vitest';
import { COMPARE, type Comparable } from '../../src/checksums/requests.js';
import { prepareCopy } from '../../src/commands/prepare.js';
import { follow, logOf, mysql, type Place, postgresAt, postgresOn } from './sync-support.js';

const server = await isolated('postgres', { settings: { max_replication_slots: '40' } });
afterAll(() => server.stop());

const OFTEN = { compare: { share: 1, everyMs: 100 } };
const rowsOf = async ({ sql }: Place, table: string) =>
  (await sql(`select * from ${table}`)).map(String).sort();

/** A copy whose role may not set `session_replication_role`. */
async function withFewRights(): Promise<Place> {
  const { url, sql } = await postgresOn(server);
  await sql('create role modest; grant all on schema public to modest; grant all on sync_position to modest');
  return postgresAt(`${url}?options=${encodeURIComponent('-c role=modest')}`);
}

async function pair(schema: string, rows: string, { own = schema, target = () => postgresOn(server) } = {}) {
  const [source, copy] = await Promise.all([postgresOn(server), target()]);
  await Promise.all([
    source.sql(`drop table sync_position, quorate_migration; ${schema}; ${rows}`),
    copy.sql(own),
  ]);
  const reports: string[] = [];
  const log = { ...logOf(source), onError: ({ message }: Error) => void reports.push(message) };
  return {
    source,
    copy,
    reports,
    slot: log.slot,
    equal: async (...tables: string[]) => {
      for (const table of tables)
        await expect.poll(() => rowsOf(copy, table), { message: table }).toEqual(await rowsOf(source, table));
    },
    catchUp: async () => {
      const run = follow(source, sqlTables({ db: copy.db }), { ...log, compare: false });
      await run.caughtUp();
      await run.stop();
    },
    loseSlot: () =>
      expect.poll(() => source.sql(`select pg_drop_replication_slot('${log.slot}')`)).toHaveLength(1),
    start: (
      more: Partial<PgTablesSourceOptions> = {},
      to = sqlTables({ db: copy.db }),
      wrap = (from: SyncSource<SqlRow>) => from,
    ) => {
      const from = wrap(pgTablesSource({ ...log, timeoutMs: 3_000, ...more }));
      const sync = startSync({ name: log.slot, from, to, timeoutMs: 6_000, onError: log.onError });
      onTestFinished(() => sync.close({ drainMs: 0 }));
      const statusOf = (name: string) => sync.health().tables?.find(({ table }) => table === name);
      /** Waits for the next proof. */
      const proven = (name: string, afterMs = statusOf(name)?.verifiedAtMs ?? 0) =>
        expect.poll(() => statusOf(name)?.verifiedAtMs).toBeGreaterThan(afterMs);
      return { sync, statusOf, proven };
    },
  };
}

describe('a copy whose program masks a column', () => {
  const masked = (batch: ChangeBatch<SqlRow>): ChangeBatch<SqlRow> => ({
    ...batch,
    changes: batch.changes.map((change) => ({ ...change, row: { ...change.row, mail: 'hidden' } })),
  });
  const maskingSource = (from: SyncSource<SqlRow>): SyncSource<SqlRow> => ({
    async *collect(...args) {
      for await (const batch of from.collect(...args)) yield masked(batch);
    },
  });
  const maskingTarget = (to: SyncTarget<SqlRow>): SyncTarget<SqlRow> => ({
    ...to,
    receive: (name, batch, ...rest) => to.receive(name, masked(batch), ...rest),
  });
  const served = (to: SyncTarget<SqlRow>): SyncTarget<SqlRow> => remoteTarget(serveTarget(to));
  const customers = () =>
    pair(
      'create table t (id int primary key, mail text)',
      `insert into t values (1, 'secret'); create publication p for table t`,
    );

  it.each([
    ['the source', (to: SyncTarget<SqlRow>) => to, maskingSource],
    ['the target', maskingTarget, undefined],
    ['a served target', (to: SyncTarget<SqlRow>) => served(maskingTarget(to)), undefined],
  ])('is not compared by default: a wrapper of %s', async (_, wrapTarget, wrapSource) => {
    const { copy, reports, start } = await customers();
    const target: SyncTarget<SqlRow> & Comparable = sqlTables({ db: copy.db });
    let turns = 0;
    const counted: typeof target = {
      ...target,
      async [COMPARE](...args) {
        const answer = (await target[COMPARE]?.(...args)) ?? {};
        turns += answer.definitions?.length ?? 0;
        return answer;
      },
    };
    start({}, wrapTarget(counted), wrapSource);
    await expect.poll(() => turns).toBeGreaterThan(3);
    expect(await rowsOf(copy, 't')).toEqual(['1,hidden']);
    expect(reports.join()).not.toContain('checksum differs');
  });

  it('is compared on request', async () => {
    const { reports, start } = await customers();
    start({ compare: {} }, undefined, maskingSource);
    await expect.poll(() => reports.join()).toContain('checksum differs');
  });
});

describe('comparisons', () => {
  it.each(['local', 'remote'])('are the default for a %s target', async (kind) => {
    const { copy, start } = await pair(
      'create table t (id int primary key)',
      'create publication p for table t',
    );
    const to = sqlTables({ db: copy.db });
    await start({}, kind === 'local' ? to : remoteTarget(serveTarget(to))).proven('t');
  });

  it.each([
    [
      'PostgreSQL with other types',
      'id bigint primary key, n numeric(9, 3), b text, at timestamptz, c text, x bytea, f float8',
      undefined,
    ],
    [
      'MySQL',
      'id int primary key, n decimal(9, 3), b boolean, at datetime(6), c char(5), x blob, f double',
      ['f'],
    ],
  ])('find a row that was changed by hand, and repair it: %s', async (name, columns, uncompared) => {
    const { copy, reports, start } = await pair(
      'create table t (id int primary key, n numeric, b boolean, at timestamptz, c char(3), x bytea, f float4)',
      `insert into t select n, 1.50, n > 1, '2024-01-01 10:00:00.25+02', 'ä', '\\x00ff', 0.00001 from generate_series(1, 2000) n;
       insert into t values (0); create publication p for table t where (id <> 5)`,
      { own: `create table t (${columns})`, ...(name === 'MySQL' && { target: mysql }) },
    );
    const { proven, statusOf } = start(OFTEN, remoteTarget(serveTarget(sqlTables({ db: copy.db }))));
    await proven('t');
    expect([reports.join(), statusOf('t')?.uncompared]).toEqual([
      expect.not.stringContaining('checksum'),
      uncompared,
    ]);
    await copy.sql('update t set n = 7 where id = 1999');
    await expect.poll(() => copy.sql('select n from t where id = 1999')).toEqual([['1.500']]);
    await proven('t');
    expect(reports.filter((report) => report.includes('checksum differs'))).toHaveLength(1);
  });

  it('raise no false alarm under concurrent writes and an open transaction', async () => {
    const { source, reports, start } = await pair(
      'create table t (id int, n int); alter table t replica identity full',
      'insert into t select n, 0 from generate_series(0, 9) n; create publication p for table t',
    );
    const { proven } = start(OFTEN);
    await proven('t');
    const load = { isOver: false };
    const write = async (id: number) => {
      const { sql } = postgresAt(source.url);
      while (!load.isOver)
        await sql(
          `set local synchronous_commit = ${id % 2}; update t set n = n + 1 where id = ${id}; select pg_sleep(0.03)`,
        );
    };
    await source.db.transaction(async (tx) => {
      await tx.query('delete from t where id = 0');
      const writers = Promise.all([1, 2, 3, 4].map(write));
      try {
        for (let round = 0; round < 6; round++) await proven('t');
      } finally {
        load.isOver = true;
        await writers;
      }
    });
    expect(reports.join()).not.toContain('COPY_OUTDATED');
  });

  it('notice a table that was altered, and one that was rebuilt, while the copy was stopped', async () => {
    const { source, copy, reports, equal, start } = await pair(
      'create table t (id int primary key, g int generated always as (id * 2) stored); create table u (id int primary key)',
      'create publication p for table t, u',
    );
    const rarely = { compare: { share: 0.0001, everyMs: 3_600_000 } };
    const first = start(rarely);
    await expect
      .poll(() => copy.sql(`select from sync_position where position like '%verifiedAtMs%'`))
      .toHaveLength(1);
    await first.sync.close();
    await source.sql('insert into t values (1); drop table u; create table u (id int primary key)');
    for (const { sql } of [source, copy]) await sql('alter table t alter g drop expression');
    const { sync } = start(rarely);
    await equal('t');
    await expect.poll(() => sync.health().leftTables).toEqual(['u']);
    expect(reports.filter((report) => report.includes('TABLE_LEFT_PUBLICATION: table u '))).toHaveLength(1);
  });

  it('notice a table that was altered before their first turn', async () => {
    const { source, copy, equal, start } = await pair(
      'create table a (id int primary key); create table t (id int primary key)',
      'insert into a values (1); create publication p for table a, t',
    );
    let altering: Promise<unknown> | undefined;
    const { proven } = start({ compare: { share: 0.0001, everyMs: 3_600_000 } }, undefined, (from) => ({
      async *collect(...args) {
        for await (const batch of from.collect(...args)) {
          await (altering ??= Promise.all(
            [source, copy].map(({ sql }) => sql('alter table t alter id set default 1')),
          ));
          yield batch;
        }
      },
    }));
    await equal('a');
    await proven('t', 0);
  });

  it('name a table that has left only while its stale copy exists', async () => {
    const { source, copy, reports, equal, start } = await pair(
      'create table t (id int primary key); create schema s; create table s.u (id int primary key)',
      'insert into t values (1); create publication p for all tables',
    );
    const { sync, proven } = start(OFTEN, remoteTarget(serveTarget(sqlTables({ db: copy.db }))));
    await proven('t');
    for (const { sql } of [copy, source]) await sql('alter table t rename to renamed');
    await source.sql('insert into renamed values (2); drop table s.u');
    await equal('renamed');
    await expect.poll(() => reports.join()).toContain('TABLE_LEFT_PUBLICATION: table s.u ');
    await expect.poll(() => sync.health().leftTables).toEqual(['s.u']);
    await copy.sql('drop table s.u');
    await expect.poll(() => sync.health().leftTables).toBeUndefined();
    expect(reports.join()).not.toContain('TABLE_LEFT_PUBLICATION: table t ');
  });
});

describe('a copy that was changed on purpose', () => {
  async function blanked(begunBy: 'release 4' | 'this release' | '1.0.0') {
    const made = await pair(
      'create table other (id int primary key); create table t (id int primary key, mail text)',
      `insert into t values (1, 'secret'); create publication p for all tables`,
    );
    await made.catchUp();
    const saved = `1 [["t",{"triedAtMs":1}]]`;
    if (begunBy === 'release 4')
      await made.copy.sql('delete from sync_position where starts_with(name, chr(3))');
    if (begunBy === '1.0.0')
      await made.copy.sql(`update sync_position set position = '${saved}' where starts_with(name, chr(3))`);
    await made.copy.sql('update t set mail = null');
    return made;
  }

  it.each(['this release', '1.0.0'] as const)('is repaired if %s began it', async (begunBy) => {
    const { equal, start } = await blanked(begunBy);
    start(OFTEN);
    await equal('t');
  });

  it.each([
    ['release 4', 'local', {}],
    ['release 4', 'remote', {}],
    ['this release', 'local', { repair: false }],
  ] as const)(
    'is reported once, and repaired on request: begun by %s, %s, %o',
    async (begunBy, kind, given) => {
      const { copy, reports, equal, start } = await blanked(begunBy);
      const target = () =>
        kind === 'local' ? undefined : remoteTarget<SqlRow>(serveTarget(sqlTables({ db: copy.db })));
      const saved = (pattern: string) =>
        copy.sql(`select from sync_position where position like '${pattern}'`);
      // The second run finds the records of the first.
      for (let run = 0; run < 2; run++) {
        const { sync, statusOf, proven } = start({ compare: { ...OFTEN.compare, ...given } }, target());
        await expect.poll(() => saved('%differsSinceMs%')).toHaveLength(1);
        for (let turn = 0; turn < 3; turn++) await proven('other');
        expect([sync.health().status, statusOf('t')?.differsSinceMs]).toEqual([
          'working',
          expect.any(Number),
        ]);
        await sync.close();
      }
      expect(await rowsOf(copy, 't')).toEqual(['1,']);
      expect(reports.filter((report) => /COPY_DIFFERS.*repair: true/.test(report))).toHaveLength(1);

      const { statusOf, proven } = start({ compare: { ...OFTEN.compare, repair: true } }, target());
      await equal('t');
      await proven('t');
      expect(statusOf('t')).not.toHaveProperty('differsSinceMs');
    },
  );

  it.each([
    ['a value', `add constraint c check (mail <> 'new')`, 'drop constraint c', /WRITE_REFUSED.*repair: true/],
    ['a missing column', 'rename mail to m', 'rename m to mail', /COLUMN_MISSING/],
  ])(
    'waits as a whole, without a reload, if release 4 began it and it refuses %s',
    async (_, harm, cure, report) => {
      const { source, copy, reports, equal, start } = await blanked('release 4');
      await copy.sql(`alter table t ${harm}`);
      await source.sql(`insert into t values (2, 'new'); insert into other values (2)`);
      start({ compare: false });
      await expect.poll(() => reports.join()).toMatch(report);
      // A table would be set aside after a third of the run's `timeoutMs`.
      await sleep(systemRuntime, 2_000);
      const count = reports.length;
      await expect.poll(() => reports.length).toBeGreaterThan(count);
      expect(await rowsOf(copy, 'other')).toEqual([]);
      await copy.sql(`alter table t ${cure}`);
      await equal('other');
      expect([await rowsOf(copy, 't'), reports.join()]).toEqual([
        ['1,', '2,new'],
        expect.not.stringContaining('COPY_OUTDATED'),
      ]);
    },
  );

  it('is reported or repaired by the command, as --on-difference says', async () => {
    const cases = [
      ['this release', 'report', /COPY_DIFFERS.*different from the source: t/s, '1,'],
      ['release 4', 'repair', /COPY_OUTDATED.*proven equal: t /s, '1,secret'],
    ] as const;
    await Promise.all(
      cases.map(async ([begunBy, action, said, row]) => {
        const { source, copy, slot } = await blanked(begunBy);
        const lines: string[] = [];
        const add = (line: string) => void lines.push(line);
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
          '--tables',
          't',
        ];
        expect(await main([...args, '--on-difference', 'fix'], { out: add, error: add })).not.toBe(0);
        expect(lines.join()).toMatch(/--on-difference.*"repair", "report", "ignore"/);
        const ended = main([...args, '--on-difference', action], { out: add, error: add });
        await expect.poll(() => lines.join(), { timeout: 60_000 }).toMatch(said);
        await source.sql('drop publication p; update t set id = id');
        await ended;
        expect(await rowsOf(copy, 't')).toEqual([row]);
      }),
    );
  });
});

describe('refused writes', () => {
  it("pass the checks for the driver's error too, except that of its code", async () => {
    const { source, copy } = await pair(
      'create table t (id int primary key)',
      'insert into t values (-1); create publication p for table t',
      { own: 'create table t (id int primary key constraint positive check (id > 0))' },
    );
    const error = await follow(source, sqlTables({ db: copy.db })).ended;
    expect(error).toMatchObject({
      code: 'WRITE_REFUSED',
      constraint: 'positive',
      table: 't',
      cause: { code: '23514' },
    });
    for (const type of [pg.DatabaseError, OutboxError, QuorateError, Error])
      expect(error).toBeInstanceOf(type);
  });

  it.each([
    ['PostgreSQL', () => postgresOn(server)],
    ['a role with few rights', withFewRights],
    ['MySQL', mysql],
  ])(
    'a new load passes unique values between rows, and keeps the own data of the copy: %s',
    async (name, target) => {
      const { source, copy, catchUp, loseSlot } = await pair(
        'create table t (id int primary key, n int not null)',
        'insert into t select n, n from generate_series(1, 6) n; create publication p for table t',
        { target },
      );
      await catchUp();
      await copy.sql(`alter table t add remark int; update t set remark = 10 * id;
      create table own (id int, foreign key (id) references t (id) on delete cascade); insert into own values (1), (2), (3);
      ${name === 'MySQL' ? 'alter table t add unique (n)' : 'alter table t add exclude (abs(n) with =); create unique index on t (n) where n > 0'}`);
      await source.sql(
        'delete from t where id = 4; update t set n = case when id < 4 then n + 1 else 11 - n end; insert into t values (7, 1)',
      );
      await loseSlot();
      await catchUp();
      expect(await rowsOf(copy, 't')).toEqual(['1,2,10', '2,3,20', '3,4,30', '5,6,50', '6,5,60', '7,1,']);
      expect(await rowsOf(copy, 'own')).toEqual(['1', '2', '3']);
    },
  );

  it('a change from before a type was altered gives way to a reload, and --prepare adds what the types lack', async () => {
    const { source, copy, catchUp, equal } = await pair(
      `create type place as (city text); create type mood as enum ('ok'); create table t (id int primary key, p place, m mood[])`,
      'create publication p for table t',
    );
    const prepare = async () =>
      (await prepareCopy(source.db, copy.db, { name: 'n', slot: 'n', publication: 'p', tables: undefined }))
        .statements;
    await catchUp();
    await source.sql(`insert into t values (1, row('Rome')); alter type place add attribute zip text`);
    await copy.sql((await prepare()).join(';'));
    await catchUp();
    await equal('t');
    await source.sql(`alter type mood add value 'it''s bad' before 'ok'`);
    expect(await prepare()).toEqual([`alter type public.mood add value 'it''s bad' before 'ok'`]);
  });

  it.each([
    ['a constraint', 'add constraint c check (a < 2)', 'drop constraint c', 'WRITE_REFUSED', false],
    ['a missing column', 'rename a to b', 'rename b to a', 'COLUMN_MISSING', false],
    [
      'a narrow type, after a lost slot',
      'alter a type numeric(1)',
      'alter a type int',
      'WRITE_REFUSED',
      true,
    ],
  ])('a table waits, and the others go on: %s', async (_, harm, cure, code, losesSlot) => {
    const { source, copy, catchUp, loseSlot, equal, start } = await pair(
      'create table other (id int primary key); create table t (id int primary key, a int)',
      'create publication p for all tables',
    );
    await catchUp();
    await copy.sql(`alter table t ${harm}`);
    await source.sql('insert into t values (1, 22); insert into other values (1)');
    if (losesSlot) await loseSlot();
    const { sync, statusOf } = start();
    await expect.poll(() => statusOf('t')?.waitingFor).toContain(code);
    await source.sql('insert into t values (2, 22); insert into other values (2)');
    await equal('other');
    expect(sync.health().status).not.toBe('working');
    await copy.sql(`alter table t ${cure}`);
    await equal('t');
    await expect.poll(() => sync.health().status).toBe('working');
  });

  it('a generated primary key finds and moves its row', async () => {
    const recent = await startPostgres({ recent: true });
    onTestFinished(() => recent.stop());
    const [source, copy] = [await postgresOn(recent), await postgresOn(recent)];
    for (const { sql } of [source, copy])
      await sql('create table t (id int, a int, g int generated always as (id * 2) stored primary key)');
    await source.sql(
      'insert into t values (1, 1), (2, 2); create publication p for table t with (publish_generated_columns = stored)',
    );
    const reports: Error[] = [];
    const run = follow(source, sqlTables({ db: copy.db }), {
      ...logOf(source),
      onError: (error) => void reports.push(error),
    });
    await run.caughtUp();
    await source.sql('update t set a = 5; update t set id = 3 where id = 2');
    await run.caughtUp();
    expect([await rowsOf(copy, 't'), reports]).toEqual([['1,5,2', '3,5,6'], []]);
  });
});
