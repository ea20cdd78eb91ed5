// @tier slow
import { outboxSchema } from '@quorate/outbox';
import { type Dialect, migrate, type MigrationSet, type SqlDatabase } from '@quorate/sql';
import { prepareSet } from '@quorate/sql/internal';
import { barrierSchema } from '@quorate/tcc-saga';
import { describe, expect, test, vi } from 'vitest';
import { killableDatabase, migrateUntilKilled } from '../stored/killable-database.js';
import { DIALECTS, setsFor, shippedSets, upTo } from '../stored/migration-sets.js';
import { schemaOf } from '../stored/schema-dump.js';

const sets = await shippedSets();

/** The schema, the notes of migrations, and the number of rows in each table. */
async function stateOf(db: SqlDatabase<Dialect>) {
  const schema = await schemaOf(db);
  const tables = schema.flatMap((text) => /^create table "?(\w+)/i.exec(text)?.[1] ?? []);
  const counts = tables.map((table) => `(select count(*) from ${table}) as ${table}`);
  const notes = `select name, id, title, checksum, done from quorate_migration where applied_at is not null order by name, id`;
  return {
    schema,
    rows: (await db.query(`select ${counts.join(', ')}`)).rows,
    notes: (await db.query(notes)).rows,
  };
}

/** The deployments that lead through a set, each with one more migration: from an empty database, and from its earlier texts. */
function routesOf(dialect: Dialect, set: MigrationSet): MigrationSet[][] {
  const stages = set.migrations.map(({ id }) => upTo(set, id));
  const texts = set.migrations.flatMap(({ id, name, earlier: [text] = [] }) =>
    text?.sql[dialect] === undefined ? [] : [{ id, name, sql: text.sql }],
  );
  if (texts.length === 0) return [stages];
  return [stages, [{ ...set, migrations: texts }, ...stages.slice(0, texts.length)]];
}

// Round N kills every migration of the set after its Nth write, and the next start has to finish that migration. So all places
// are covered by as many rounds as the longest migration has writes.
async function killEverywhere(dialect: Dialect, stages: readonly MigrationSet[]): Promise<number> {
  await using database = await killableDatabase(dialect);
  const { db } = database;
  for (const stage of stages) await migrate(db, stage);
  const undisturbed = await stateOf(db);
  for (let writes = 0, kills = 0; ; writes++) {
    await database.clear();
    const killsBefore = kills;
    for (const stage of stages) {
      if (!(await migrateUntilKilled(database, stage, writes))) continue;
      kills++;
      const place = `migration ${String(stage.migrations.at(-1)?.id)}, killed after ${String(writes)} writes`;
      await expect(migrate(db, stage), place).resolves.toBeDefined();
    }
    if (kills === killsBefore) return kills;
    expect(await stateOf(db), `killed after ${String(writes)} writes`).toEqual(undisturbed);
  }
}

// SQLite's cases never wait, so they hold the event loop for seconds. Beside them, a driver's attempt to connect would time out.
for (const dialect of DIALECTS)
  describe(`a migration on ${dialect}`, { concurrent: dialect !== 'sqlite' }, () => {
    test.for(setsFor(dialect, sets))(
      'of $name is killed before and after each statement, and the next start finishes it',
      async (set) => {
        let kills = 0;
        for (const stages of routesOf(dialect, set)) kills += await killEverywhere(dialect, stages);
        const statements = prepareSet(dialect, set, undefined).migrations.flatMap((one) => one.statements);
        expect(kills).toBeGreaterThan(statements.length);
      },
    );
  });

test("a user's own migration on MySQL is finished too", async () => {
  const scripts = [
    'CREATE TABLE `Orders` (`id` INT PRIMARY KEY, `key` VARCHAR(9) DEFAULT "a, b", old INT, KEY by_old (old)); create table gone (n int)',
    'ALTER TABLE `Orders` ADD total DECIMAL(9, 2), DROP INDEX by_old; insert into `Orders` (id) values (1); drop table gone',
    'create unique index by_key on `Orders` (`key`); alter table `Orders` drop column old; drop index by_key on `Orders`',
  ];
  const migrations = scripts.map((mysql, at) => ({ id: at + 1, name: 'step', sql: { mysql } }));
  const stages = [1, 2, 3].map((id) => upTo({ name: 'shop', migrations }, id));
  expect(await killEverywhere('mysql', stages)).toBeGreaterThan(8);
});

test.for([
  ['a table with the same columns', 1, barrierSchema.migrations[0]?.sql.mysql, 1050],
  ['a column with the same name', 2, 'alter table tx_barrier add column stamp int', 1060],
] as const)('%s that somebody else made on MySQL is refused at every start', async ([, id, other, errno]) => {
  await using database = await killableDatabase('mysql');
  const { db } = database;
  await migrate(db, upTo(barrierSchema, id - 1));
  await db.query(String(other));
  for (let start = 0; start < 3; start++)
    await expect(migrate(db, barrierSchema)).rejects.toMatchObject({
      code: 'MIGRATION_UNRECORDED',
      cause: { errno },
    });

  // With the conflict out of the way, even a start that is killed goes on.
  await db.query(id === 1 ? 'drop table tx_barrier' : 'alter table tx_barrier drop column stamp');
  expect(await migrateUntilKilled(database, barrierSchema, 3)).toBe(true);
  expect((await migrate(db, barrierSchema)).applied).toContain(id);
});

test('a table with other columns does not pass for the result of a killed statement', async () => {
  await using database = await killableDatabase('mysql');
  const { db } = database;
  await db.query('create table tx_barrier (gid int primary key)');
  expect(await migrateUntilKilled(database, barrierSchema, 2)).toBe(true);
  expect((await db.query('select done from quorate_migration')).rows).toEqual([{ done: 0 }]);
  await expect(migrate(db, barrierSchema)).rejects.toMatchObject({
    code: 'MIGRATION_UNRECORDED',
    cause: { errno: 1050 },
  });
});

test.for(DIALECTS)('on %s, a migration goes on if its index to drop is gone already', async (dialect) => {
  await using database = await killableDatabase(dialect);
  const { db } = database;
  await migrate(db, outboxSchema);
  const undisturbed = await stateOf(db);
  await database.clear();
  await migrate(db, upTo(outboxSchema, 14));
  await db.query(`drop index outbox_dedupe_hash${dialect === 'mysql' ? ' on outbox_dedupe' : ''}`);
  await migrate(db, outboxSchema);
  expect(await stateOf(db)).toEqual(undisturbed);
});

const BUSY = {
  postgres: {
    fill: `insert into outbox_dedupe (hash, id, state) select md5(n::text), md5(n::text), 0 from generate_series(1, 100000) n`,
    isAtWork: `select 1 from pg_stat_activity where datname = current_database() and state = 'active'
      and query like 'create index concurrently%'`,
  },
  mysql: {
    fill: `insert into outbox_dedupe (hash, id, state)
      select sha2(concat(a.slot, ' ', b.slot), 256), a.slot, 0 from outbox_lock a join outbox_lock b on b.slot < 25`,
    isAtWork: `select 1 from information_schema.processlist where db = database() and info like 'alter table outbox_dedupe%'`,
  },
};

test.for(['postgres', 'mysql'] as const)(
  'on %s, the next start comes while the server still works on the statement of a killed process',
  async (dialect) => {
    await using database = await killableDatabase(dialect);
    const { db } = database;
    await migrate(db, outboxSchema);
    const undisturbed = await schemaOf(db);
    await database.clear();
    await migrate(db, upTo(outboxSchema, 14));
    await db.query(BUSY[dialect].fill);

    const victim = database.victim();
    const alive = <T>(call: () => Promise<T>) =>
      victim === database.victim() ? call() : Promise.reject(new Error('killed'));
    const mortal: SqlDatabase<Dialect> = {
      dialect,
      query: (...all) => alive(() => victim.query(...all)),
      transaction: (...all) => alive(() => victim.transaction(...all)),
      session: (...all) => alive(() => victim.session(...all)),
    };
    // An open transaction holds the statement up until just before the kill, so that the test cannot miss it.
    const { first } = await db.transaction(async (tx) => {
      await tx.query(`insert into outbox_dedupe (hash, id, state) values ('', '', 0)`);
      const killed = migrate(mortal, { ...outboxSchema, onError: () => undefined }).then(
        () => 'finished',
        () => 'killed',
      );
      await vi.waitUntil(async () => (await db.query(BUSY[dialect].isAtWork)).rows.length > 0, {
        timeout: 60_000,
        interval: 10,
      });
      return { first: killed };
    });
    database.kill();

    expect((await migrate(db, { ...outboxSchema, onError: () => undefined })).applied).toContain(15);
    expect(await first).toBe('killed');
    expect(await schemaOf(db)).toEqual(undisturbed);
  },
);
