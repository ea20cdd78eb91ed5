// @tier slow
import { reconcile, sqlTable, sqlTables } from '@quorate/table-sync';
import { isolated } from '@quorate/testing';
import { afterAll, expect, it } from 'vitest';
import { postgresOn } from './sync-support.js';

const postgres = await isolated('postgres');
afterAll(() => postgres.stop());

const EXCLUSIVE = 'id int primary key, room int, exclude (room with =)';
const UNIQUE = 'id int primary key, room int unique';

it.each([
  ['an exclusion constraint', EXCLUSIVE, 'create table guest (booking int references booking)'],
  ['an exclusion constraint in a tree', `${EXCLUSIVE}, parent int references booking`, ''],
  [
    'a deferred foreign key to a unique value',
    UNIQUE,
    'create table guest (room int references booking (room) initially deferred); insert into guest values (7)',
  ],
  [
    'a deferred foreign key in a tree',
    `${UNIQUE}, parent int references booking initially deferred`,
    'insert into booking select 3, 8, id from booking',
  ],
])('a repair replaces a row under %s', async (_, columns, rest) => {
  const [source, copy] = [await postgresOn(postgres), await postgresOn(postgres)];
  for (const [id, place] of [source, copy].entries())
    await place.sql(`create table booking (${columns}); insert into booking values (${id}, 7); ${rest}`);
  const { removed } = await reconcile({
    from: sqlTable({ db: source.db, table: 'booking' }),
    to: sqlTable({ db: copy.db, table: 'booking' }),
  });
  expect(removed).toBe(1);
  expect(await copy.sql('table booking order by id')).toEqual(await source.sql('table booking order by id'));
});

it('the triggers of a table without a key see each change in order', async () => {
  const copy = await postgresOn(postgres);
  await copy.sql(`create table tag (name text); create table audit (id serial, what text);
    create function note() returns trigger language plpgsql as $$ begin
      insert into audit (what) values (tg_op || ' ' || coalesce(new.name, old.name)); return null; end $$;
    create trigger note after insert or delete on tag for each row execute function note()`);
  const tables = [{ id: 'tag', schema: 'public', name: 'tag', key: [], columns: ['name'] }];
  const changes = [
    ...['a', 'b'].map((name) => ({
      table: 'tag',
      version: undefined,
      key: JSON.stringify({ name }),
      row: { name },
      inserted: true,
    })),
    { table: 'tag', version: undefined, key: JSON.stringify({ name: 'a' }), row: undefined },
  ];
  const target = sqlTables({ db: copy.db, allowTriggers: true });
  await target.receive('tags', { log: 'changes', position: '1', tables, changes }, undefined);
  expect((await copy.sql('select what from audit order by id')).flat()).toEqual([
    'INSERT a',
    'INSERT b',
    'DELETE a',
  ]);
});
