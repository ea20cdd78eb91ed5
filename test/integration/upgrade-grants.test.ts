// @tier slow
// The owner migrates, and the service's role has only the `printGrants` of the tables as they were before.
import { outboxSchema } from '@quorate/outbox';
import { inSchema, migrate, type MigrationSet, printGrants, printMigrations } from '@quorate/sql';
import { qualify } from '@quorate/sql/internal';
import { pgDatabase } from '@quorate/sql/pg';
import { freshDatabase } from '@quorate/testing';
import pg from 'pg';
import { expect, onTestFinished, test } from 'vitest';
import { setsFor, shippedSets, upTo } from '../stored/migration-sets.js';

const sets = await shippedSets();
const idsOf = (set: MigrationSet) => set.migrations.map(({ id }) => id);

/** A database in which nobody may run a new routine by default, with a role for the service and one that is granted nothing. */
async function strictPostgres() {
  const fresh = await freshDatabase('postgres');
  const pool = new pg.Pool({ connectionString: fresh.url });
  const owner = pgDatabase(pool);
  const [role, stranger] = [`${fresh.name} Service`, `${fresh.name}_stranger`];
  await owner.query(`create role "${role}"; create role ${stranger};
    alter default privileges revoke execute on routines from public`);
  onTestFinished(async () => {
    await owner.query(`drop owned by "${role}"; drop role "${role}", ${stranger}`);
    await pool.end();
    await fresh.drop();
  });
  const asService = (text: string) =>
    owner.transaction((tx) => tx.query(`set local role "${role}"; ${text}`));
  const routinesOf = async (name: string) => {
    const { rows } = await owner.query<{ name: string }>(
      `select distinct proname as name from pg_proc join pg_namespace n on n.oid = pronamespace
      where nspname not in ('pg_catalog', 'information_schema') and has_function_privilege($1, pg_proc.oid, 'execute') order by 1`,
      [name],
    );
    return rows.map((row) => row.name);
  };
  return { owner, role, stranger, asService, routinesOf };
}

/** Routines, tables and sequences that the role lacks, although a routine that it may run names them. */
const OUT_OF_REACH = `
  select caller.proname || ' needs ' || needed.name as gap
  from pg_proc caller join (
    select proname as name, has_function_privilege($1, oid, 'execute') as is_granted, pronamespace as home from pg_proc
    union all
    select relname, has_table_privilege($1, oid, 'select'), relnamespace from pg_class where relkind in ('r', 'S')
  ) needed on needed.home = caller.pronamespace and needed.name <> caller.proname and not needed.is_granted
  where caller.pronamespace = 'public'::regnamespace and has_function_privilege($1, caller.oid, 'execute')
    and needed.name::text = any (regexp_split_to_array(regexp_replace(caller.prosrc, '--[^\\n]*', '', 'g'), '\\W+'))
    -- outbox_lock_rows runs only if outbox_may_lock_rows finds the rights. outbox_ack needs its table only with a new argument.
    and (caller.proname, needed.name) not in (('outbox_lock_rows', 'outbox_key_lock'), ('outbox_ack', 'outbox_published'))
    and caller.proname <> 'outbox_may_lock_rows'`;

test('after each migration on PostgreSQL, a role reaches all that its routines need', async () => {
  const { owner, role, stranger, routinesOf } = await strictPostgres();
  const existing = async () =>
    new Set(await routinesOf(String((await owner.query('select user')).rows[0]?.['user'])));
  for (const set of setsFor('postgres', sets)) {
    for (const id of idsOf(set)) {
      const had = await routinesOf(role);
      await migrate(owner, upTo(set, id));
      const place = `${set.name} ${String(id)}`;
      expect((await owner.query(OUT_OF_REACH, [role])).rows, place).toEqual([]);
      const remaining = await existing();
      expect(await routinesOf(role), place).toEqual(
        expect.arrayContaining(had.filter((one) => remaining.has(one))),
      );
      await owner.query(printGrants('postgres', [upTo(set, id)], { role }));
    }
  }
  expect(await routinesOf(stranger)).toEqual([]);
});

test.for([
  { way: 'migrate', schema: undefined },
  { way: 'migrate', schema: 'billing' },
  { way: 'printed SQL', schema: undefined },
  { way: 'printed SQL', schema: 'billing' },
])(
  "the user's SQL publishes after each migration, by $way, in the schema $schema",
  async ({ way, schema }) => {
    // Later migrations make `outbox_publish` call new routines.
    const last = 13;
    const { owner, role, asService } = await strictPostgres();
    const own = (text: string) => qualify('postgres', schema, text);
    await migrate(inSchema(owner, schema), upTo(outboxSchema, last));
    await owner.query(printGrants('postgres', [upTo(outboxSchema, last)], { role, schema }));
    // An idle relay asks for notifications, so that a publisher takes its longest path.
    await owner.query(own(`update outbox_settings set notify_until = now() + interval '1 hour'`));
    const later = idsOf(outboxSchema).filter((id) => id > last);
    for (const id of later) {
      if (way === 'migrate') await migrate(inSchema(owner, schema), upTo(outboxSchema, id));
      else await owner.query(printMigrations('postgres', upTo(outboxSchema, id), { from: id, schema }));
      await asService(own(`select outbox_publish('placed', 'b', '2')`));
    }
    expect((await owner.query(own('select from outbox_message'))).rowCount).toBe(later.length);
  },
);

test.for([undefined, 'Path'])(
  'a role gains only what its routines call, with the path %s',
  async (schema) => {
    const { owner, role, stranger, routinesOf } = await strictPostgres();
    const set = { ...outboxSchema, ...(schema && { schema }) };
    const prefix = schema === undefined ? '' : `"${schema}".`;
    await migrate(owner, upTo(set, 13));
    await owner.query(`grant execute on function ${prefix}outbox_publish to "${role}"`);
    await migrate(owner, upTo(set, 16));
    expect(await routinesOf(role)).toEqual(['outbox_identity', 'outbox_notify', 'outbox_publish']);
    expect(await routinesOf(stranger)).toEqual([]);
    const tables = await owner.query('select from information_schema.table_privileges where grantee = $1', [
      role,
    ]);
    expect(tables.rowCount).toBe(0);
  },
);

test('a routine that everybody could run stays so when the default has changed since', async () => {
  const { owner, stranger, routinesOf } = await strictPostgres();
  await owner.query('alter default privileges grant execute on routines to public');
  await migrate(owner, upTo(outboxSchema, 13));
  const had = await routinesOf(stranger);
  await owner.query('alter default privileges revoke execute on routines from public');
  await migrate(owner, upTo(outboxSchema, 16));
  expect(await routinesOf(stranger)).toEqual([...had, 'outbox_identity', 'outbox_notify'].sort());
});
