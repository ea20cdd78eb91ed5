// @tier slow
import { backendConformance } from '@quorate/config-and-naming/conformance';
import { configSchema, postgresBackend } from '@quorate/config-and-naming/postgres';
import { migrate } from '@quorate/sql';
import { pgDatabase, pgListener } from '@quorate/sql/pg';
import { freshDatabase } from '@quorate/testing';
import pg from 'pg';
import { describe, expect, it, onTestFinished } from 'vitest';

const TABLES = ['config_revision', 'config_entry', 'config_change'];
let backups = 0;

for (const listens of [true, false])
  backendConformance({
    name: listens ? 'PostgreSQL with LISTEN' : 'PostgreSQL',
    runner: { describe, it },
    restorable: !listens,
    async setup() {
      const database = await freshDatabase('postgres');
      const pool = new pg.Pool({ connectionString: database.url });
      const db = pgDatabase(pool);
      await migrate(db, configSchema);
      const listener = listens ? pgListener(pool) : undefined;
      return {
        backend: postgresBackend(db, { listener, pollMs: 50 }),
        async backUp() {
          const backup = `backup_${String(++backups)}`;
          await pool.query(
            TABLES.map((table) => `create table ${backup}_${table} as table ${table}`).join(';'),
          );
          return () =>
            pool.query(
              TABLES.map(
                (table) => `delete from ${table}; insert into ${table} table ${backup}_${table}`,
              ).join(';'),
            );
        },
        async close() {
          await listener?.close();
          await pool.end();
          await database.drop();
        },
      };
    },
  });

it('tables of the first migration gain marks, also from writers that know none, and go on after they were truncated', async () => {
  const database = await freshDatabase('postgres');
  const pool = new pg.Pool({ connectionString: database.url });
  onTestFinished(() => pool.end().then(() => database.drop()));
  const db = pgDatabase(pool);
  const writeWithoutMark = (revision: number) =>
    pool.query(`insert into config_entry values ('k${String(revision)}', 'v', ${String(revision)});
      insert into config_change (revision, key, value, expired) values (${String(revision)}, 'k${String(revision)}', 'v', false);
      update config_revision set revision = ${String(revision)}`);
  await migrate(db, { ...configSchema, migrations: configSchema.migrations.slice(0, 1) });
  await writeWithoutMark(1);
  await migrate(db, configSchema);
  const backend = postgresBackend(db, { pollMs: 50 });
  const { revision, history, entries } = await backend.get('');
  expect(entries).toEqual([{ key: 'k1', value: 'v', revision: 1 }]);
  const resume = async () => {
    for await (const event of backend.watch('', revision, { history })) return event;
    return undefined;
  };
  await writeWithoutMark(2);
  expect(await resume()).toMatchObject({ type: 'change', revision: 2 });

  await pool.query(`truncate ${TABLES.join(', ')}`);
  expect(await resume()).toMatchObject({ type: 'resync', diverged: true, entries: [] });
  await writeWithoutMark(1);
  expect(await resume()).toMatchObject({ type: 'resync', diverged: true, revision: 1 });
});
