import { reconcile, sqlTable, synchronize, syncSchema } from '@quorate/table-sync';
import { migrate } from '@quorate/sql';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { pgDatabase } from '@quorate/sql/pg';
import { freshDatabase } from '@quorate/testing';
import { createPool } from 'mysql2/promise';
import pg from 'pg';
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';

const ROWS = 2_500;

describe('a copy of a PostgreSQL table in MariaDB', async () => {
  const [source, target] = await Promise.all([freshDatabase('postgres'), freshDatabase('mysql')]);
  const sourcePool = new pg.Pool({ connectionString: source.url }).on('error', () => {});
  const targetPool = createPool(target.url);
  const [from, to] = [pgDatabase(sourcePool), mysqlDatabase(targetPool)];
  const columns = { table: 'product', key: 'id', version: 'version', columns: ['name', 'cents'] };
  const [original, copy] = [sqlTable({ db: from, ...columns }), sqlTable({ db: to, ...columns })];

  beforeAll(async () => {
    await migrate(to, syncSchema);
    const table =
      'create table product (id int primary key, name varchar(200), cents int, version int not null)';
    await from.query(table);
    await to.query(table);
  });
  beforeEach(async () => {
    await from.query('truncate product');
    await from.query(
      `insert into product select n, 'Grüße ' || n, n * 2, 1 from generate_series(1, ${ROWS}) n`,
    );
    await to.query('truncate table product');
    await to.query('truncate table sync_position');
  });
  afterAll(async () => {
    await Promise.all([sourcePool.end(), targetPool.end()]);
    await Promise.all([source.drop(), target.drop()]);
  });

  const all = 'select id, name, cents, version from product order by id';
  const expectEqual = async (): Promise<void> => {
    expect((await to.query(all)).rows).toEqual((await from.query(all)).rows);
  };

  it('is loaded in batches, and a run that was cut off goes on where it was', async () => {
    const stop = new AbortController();
    const collected: number[] = [];
    const load = (signal?: AbortSignal) =>
      synchronize({
        name: 'products',
        from: original,
        to: copy,
        ...(signal && { signal }),
        onProgress(progress) {
          collected.push(progress.collected);
          if (progress.collected === 1_000) stop.abort(new Error('cut off'));
        },
      });
    await expect(load(stop.signal)).rejects.toThrow('cut off');
    expect(await load()).toMatchObject({ collected: ROWS - 1_000, received: ROWS - 1_000 });
    expect(collected).toEqual([500, 1_000, 500, 1_000, 1_500]);
    await expectEqual();
  });

  it('never goes back to an older version, whatever comes first', async () => {
    const changed = { id: 7, name: 'new', cents: 1, version: 3 };
    await copy.apply([{ key: '7', version: 3, row: changed }]);
    await synchronize({ name: 'products', from: original, to: copy });
    const { rows } = await to.query('select * from product where id = 7');
    expect(rows).toEqual([changed]);
  });

  it('keeps what does not pass in the quarantine, with the reason', async () => {
    const refused: string[] = [];
    const result = await synchronize({
      name: 'products',
      from: original,
      to: copy,
      validate: ({ row }) => (Number(row?.['cents']) > 4_998 ? 'too expensive' : undefined),
      quarantine: ({ key }, reason) => refused.push(`${key}: ${reason}`),
    });
    expect(refused).toEqual(['2500: too expensive']);
    expect(result).toMatchObject({ collected: ROWS, quarantined: 1, received: ROWS - 1 });
  });

  it('is compared by hashes of ranges and repaired, also while it is ahead', async () => {
    await synchronize({ name: 'products', from: original, to: copy });
    expect(await reconcile({ from: original, to: copy })).toEqual({ repaired: 0, removed: 0, conflicts: [] });
    await from.query('update product set cents = 0, version = 2 where id in (5, 6)');
    await from.query('delete from product where id = 8');
    await to.query('delete from product where id = 9');
    await to.query('update product set version = 5 where id = 10');
    expect(await reconcile({ from: original, to: copy })).toEqual({
      repaired: 3,
      removed: 1,
      conflicts: ['10'],
    });
    await from.query('update product set version = 5 where id = 10');
    await expectEqual();
  });
});
