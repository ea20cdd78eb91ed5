import { queueSchema } from '@quorate/brokers/postgres';
import { outboxSchema } from '@quorate/outbox';
import { migrate } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import { freshDatabase } from '@quorate/testing';
import pg from 'pg';
import { expect, it } from 'vitest';

it('the migrations drop the unused routines of their own schema, and of no other', async () => {
  await using fresh = await freshDatabase('postgres');
  const pool = new pg.Pool({ connectionString: fresh.url });
  const unused = async () => {
    const { rows } =
      await pool.query(`select pronamespace::regnamespace::text as schema, count(*)::int from pg_proc
      where proname ~ '^(outbox_fetch|outbox_publish_hashed|queue_take)(_qualified)?$' group by 1`);
    return Object.fromEntries(rows.map(({ schema, count }) => [schema, count]));
  };
  const migrateAll = async (schema: string | undefined, outbox: number, queue: number) => {
    const db = pgDatabase(pool, { schema });
    await migrate(db, { ...outboxSchema, migrations: outboxSchema.migrations.slice(0, outbox) });
    await migrate(db, { ...queueSchema, migrations: queueSchema.migrations.slice(0, queue) });
  };
  try {
    for (const schema of [undefined, 'billing']) await migrateAll(schema, 18, 5);
    expect(await unused()).toEqual({ public: 4, billing: 4 });
    await migrateAll('billing', 19, 6);
    expect(await unused()).toEqual({ public: 4 });
    await migrateAll(undefined, 19, 6);
    expect(await unused()).toEqual({});
  } finally {
    await pool.end();
  }
});
