// A list or an object in the filter of `withRowLock` locks its rows or is refused. `updateWithVersion` takes only one row.
import { LockTimeoutError } from '@quorate/distributed-lock';
import { updateWithVersion } from '@quorate/distributed-lock/optimistic';
import { fenced, fenceGuard, transactionLock, withRowLock } from '@quorate/distributed-lock/postgres';
import { freshDatabase } from '@quorate/testing';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { mysqlClient, pgClient } from './sql-worlds.js';

const [onPostgres, onMysql] = [await freshDatabase('postgres'), await freshDatabase('mysql')];
const [pg, my] = [pgClient(onPostgres.url), mysqlClient(onMysql.url)];

afterAll(async () => {
  await Promise.all([pg.end(), my.end()]);
  await Promise.all([onPostgres.drop(), onMysql.drop()]);
});

/** As `In([...])` of TypeORM. */
class FindOperator {
  _type = 'in';
  _value = ['ann'];
}

describe.each([
  ['PostgreSQL', pg.db, 'jsonb', '{"x","y"}'],
  ['MySQL or MariaDB', my.db, 'json', '["x","y"]'],
])('a filter in %s', (_, db, json, listAsText) => {
  const lock = (tx, where, options = {}) =>
    withRowLock(tx, 'account', where, options, (rows) => rows.map(({ id }) => id));
  const locked = (where, options?) => db.transaction((tx) => lock(tx, where, options));

  beforeAll(async () => {
    await db.query(
      `create table account (id int primary key, name varchar(20) unique, note text, doc ${json}, cents int default 100, version int default 1)`,
    );
    await db.query(`insert into account (id, name, note, doc) values
      (3, 'ann', null, '{"in":[1,2]}'), (2, 'bob', '{"a":1}', '1'), (1, 'cy', '${listAsText}', '2'), (0, 'di', 'x', '0')`);
  });

  it.each([
    [{ id: { in: [3, 1] } }, [1, 3]],
    [{ id: [3, 1, 3, 9] }, [1, 3]],
    [{ id: new Set([2, 1]) }, [1, 2]],
    [{ name: { in: ['cy', 'ann'] } }, [3, 1]],
    [{ name: ['cy', 'ann'] }, [3, 1]],
    [{ id: { in: [1, 2, 3] }, cents: 100, note: { in: ['x', null] } }, [3]],
    [{ id: { in: [] } }, []],
    [{ name: [] }, []],
  ])('locks the rows of %j in the order of the column', async (where, ids) => {
    await db.transaction(async (tx) => {
      expect(await lock(tx, where)).toEqual(ids);
      for (const id of ids)
        await expect(locked({ id }, { wait: 'nowait' })).rejects.toThrow(LockTimeoutError);
    });
  });

  it('honours orderBy, and reads the list when it is called', async () => {
    const ids = [1, 3];
    const rows = await db.transaction((tx) => {
      const locking = lock(tx, { id: { in: ids } }, { orderBy: 'name' });
      ids.length = 0;
      return locking;
    });
    expect(rows).toEqual([3, 1]);
  });

  it.each([
    { id: { gt: 1 } },
    { id: {} },
    { id: { in: [1, undefined] } },
    { id: [[1, 2]] },
    { id: { in: Array.from({ length: 10_001 }, (_, at) => at) } },
    { name: { $in: ['ann'] } },
    { name: { in: ['ann'], not: 'bob' } },
    { name: { [Symbol.for('in')]: ['ann'] } },
    { name: new FindOperator() },
  ])('refuses a condition that it does not have, and runs no work (%#)', async (where) => {
    const refused = db.transaction((tx) => withRowLock(tx, 'account', where, {}, () => expect.fail()));
    await expect(refused).rejects.toThrow(/^INVALID_OPTION.*where\.(id|name)/);
  });

  it('compares a list or an object with a column that holds one', async () => {
    expect(await locked({ doc: { in: [1, 2] } })).toEqual([3]);
    expect(await locked({ note: ['x', 'y'], id: 1 })).toEqual([1]);
    expect(await locked({ note: { a: 2 } })).toEqual([]);
    if (db !== pg.db) {
      expect(await locked({ doc: [1, 2] })).toEqual([]);
      return;
    }
    expect(await locked({ note: { a: 1 } })).toEqual([2]);
    await db.query(`alter table account add tags text[]; update account set tags = '{a,b}' where id = 2`);
    expect([await locked({ tags: ['a', 'b'] }), await locked({ tags: ['a'] })]).toEqual([[2], []]);
  });

  it.each([
    [[1, 2], 'id'],
    [[1], 'id'],
    [new Set([1, 2]), 'id'],
    [{ in: [1, 2] }, 'id'],
    [{ id: [1, 2] }, 'id'],
    [{ id: { in: [1, 2] } }, 'id'],
    [{ id: { gt: 1 } }, 'id'],
    [['ann', 'bob'], 'name'],
    [{ in: ['ann'] }, 'name'],
    [new FindOperator(), 'name'],
  ])('updateWithVersion refuses the id %j for the column %s', async (id, idColumn) => {
    for (const pessimisticAfter of [0, 2])
      await expect(
        updateWithVersion(db, 'account', id, () => expect.fail(), { idColumn, pessimisticAfter }),
      ).rejects.toThrow(new RegExp(`^INVALID_OPTION.*one value of the column ${idColumn}`));
  });

  it('updateWithVersion takes a list or an object as the id of a column that holds one', async () => {
    const found = async (id) => (await updateWithVersion(db, 'account', id, () => undefined)).row?.id;
    expect(await found({ doc: { in: [1, 2] } })).toBe(3);
    expect(await found({ doc: { in: [7] } })).toBeUndefined();
    expect(await found({ note: { a: 2 } })).toBeUndefined();
    if (db === pg.db)
      expect([await found({ tags: ['a', 'b'] }), await found({ note: ['x', 'y'] })]).toEqual([2, 1]);
  });

  it.each([0, 2])('updateWithVersion writes the row of a JSON value (pessimisticAfter %i)', async (after) => {
    const update = (cents) =>
      updateWithVersion(db, 'account', { doc: { in: [1, 2] } }, () => ({ cents }), {
        pessimisticAfter: after,
      });
    expect(await update(7)).toMatchObject({ state: 'updated', row: { id: 3 } });
    expect(await locked({ cents: 7 })).toEqual([3]);
    await update(100);
  });

  it('keeps the sum through transfers in both directions, without a deadlock', async () => {
    const transfer = (from: number, to: number) =>
      db.transaction(
        (tx) =>
          withRowLock(tx, 'account', { id: { in: [from, to] } }, {}, async (rows) => {
            for (const { id, cents } of rows)
              await tx.query(
                `update account set cents = ${Number(cents) + (id === from ? -1 : 1)} where id = ${Number(id)}`,
              );
          }),
        { retry: 0 },
      );
    await Promise.all(Array.from({ length: 30 }, (_, at) => (at % 3 ? transfer(1, 2) : transfer(2, 1))));
    const { rows } = await db.query('select cents from account order by id');
    expect(rows.map(({ cents }) => cents)).toEqual([100, 90, 110, 100]);
  });
});

it.each([[['a', 'b']], [{ in: ['a', 'b'] }]])('the calls that take one key refuse %j', async (key) => {
  for (const call of [(tx) => transactionLock(tx, key), (tx) => fenceGuard(tx, key, 1)])
    await expect(pg.db.transaction(call)).rejects.toThrow('INVALID_OPTION');
});

it('fenced takes a list as the path of one table, and fails for several tables', async () => {
  expect(() => fenced({ in: ['account', 'seat'] })).toThrow();
  await expect(pg.db.query(fenced(['account', 'seat']))).rejects.toThrow('schema "account" does not exist');
});
