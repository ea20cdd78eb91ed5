// @tier slow
import { readFileSync } from 'node:fs';
import { sqlTable, synchronize, type SyncSource, type SyncTarget } from '@quorate/table-sync';
import { errorCode } from '@quorate/runtime';
import type { SqlRow } from '@quorate/sql';
import { isolated } from '@quorate/testing';
import { afterAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { followItems } from './recipes/follow-table.js';
import { mysql, type Place, postgresOn } from './sync-support.js';

const server = await isolated('postgres');
afterAll(() => server.stop());

const itemsOf = (place: Place) => place.sql('select id, n from item order by id');

describe.each([
  ['PostgreSQL', () => postgresOn(server)],
  ['MySQL', mysql],
])('a watermark in %s', (_, open) => {
  async function setUp(type: string, rows: string) {
    const [source, copy] = [await open(), await open()];
    for (const side of [source, copy])
      await side.sql(`create table item (id int primary key, n int, at ${type} null)`);
    await source.sql(`insert into item values ${rows}`);
    const codes: unknown[] = [];
    const onError = (error: Error) => void codes.push(errorCode(error.cause));
    const table = sqlTable({ db: source.db, table: 'item', watermark: 'at', batchSize: 2, onError });
    const run = async (from: SyncSource<SqlRow> = table) =>
      (await synchronize({ name: 'n', from, to: sqlTable({ db: copy.db, table: 'item' }) })).collected;
    return { source, copy, table, codes, run };
  }

  it('brings a write with a lower key that follows at once, also under fake timers', async () => {
    const { source, copy, run } = await setUp('timestamp(0)', '(9, 0, now())');
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'Date'] });
    onTestFinished(() => void vi.useRealTimers());
    const waits = vi.spyOn(AbortSignal, 'timeout');
    onTestFinished(() => waits.mockRestore());
    expect(await run()).toBe(1);
    await source.sql('insert into item values (1, 0, now())');
    expect([await run(), await run()]).toEqual([1, 0]);
    expect(waits).toHaveBeenCalledTimes(2);
    expect(await itemsOf(copy)).toEqual(await itemsOf(source));
  });

  it('brings a row that has moved to an open second, and keeps its position out of that second', async () => {
    const rows = [1, 2, 3].map((id) => `(${id}, 0, '2020-01-01')`).join();
    const { source, copy, table, run } = await setUp('timestamp(0)', rows);
    await run({
      async *collect(...args) {
        for await (const batch of table.collect(...args)) {
          yield batch;
          await source.sql(`update item set n = 1, at = '2020-01-02' where id = 3`);
        }
      },
    });
    expect(await itemsOf(copy)).toEqual(await itemsOf(source));
    await source.sql(`update item set n = 1, at = '2020-01-02' where id = 1`);
    await run();
    expect(await itemsOf(copy)).toEqual(await itemsOf(source));
  });

  it("gives a user's own target each row once, although rows arrive during the run", async () => {
    const rows = [1, 2, 3].map((id) => `(${id}, 0, '2020-01-01')`).join();
    const { source, table } = await setUp('timestamp(0)', rows);
    const keys: string[] = [];
    let position: string | undefined;
    const from: SyncSource<SqlRow> = {
      async *collect(...args) {
        let isFirst = position === undefined;
        for await (const batch of table.collect(...args)) {
          if (isFirst) await source.sql(`insert into item values (4, 0, '2020-01-02')`);
          isFirst = false;
          yield batch;
        }
      },
    };
    const to: SyncTarget<SqlRow> = {
      position: () => Promise.resolve(position),
      receive(_, batch) {
        keys.push(...batch.changes.map(({ key }) => key));
        position = batch.position;
        return Promise.resolve([]);
      },
    };
    await synchronize({ name: 'n', from, to });
    await synchronize({ name: 'n', from, to });
    expect(keys).toEqual(['1', '2', '3', '4']);
  });

  it('brings rows that change during the run as they were before it, unless they are deleted', async () => {
    const rows = [1, 2, 3, 4, 5].map((id) => `(${id}, 0, '2020-01-01')`).join();
    const { source, table } = await setUp('timestamp(0)', rows);
    const seen: string[] = [];
    for await (const { changes } of table.collect(undefined)) {
      seen.push(...changes.map(({ key, row }) => `${key}: ${String(row?.['n'])}`));
      await source.sql(
        `update item set n = 1, at = '2020-01-02' where id = 4; delete from item where id = 5`,
      );
    }
    expect(seen).toEqual(['1: 0', '2: 0', '3: 0', '4: 0']);
  });

  it('leaves a row of an open second to the next run if the copy may have triggers', async () => {
    const rows = [1, 2, 3].map((id) => `(${id}, 0, '2020-01-01')`).join();
    const { source, copy, table } = await setUp('timestamp(0)', rows);
    const from: SyncSource<SqlRow> = {
      async *collect(...args) {
        for await (const batch of table.collect(...args)) {
          yield batch;
          await source.sql(`update item set n = 1, at = '2020-01-02' where id = 1`);
        }
      },
    };
    const to = sqlTable({ db: copy.db, table: 'item', allowTriggers: true });
    expect(await synchronize({ name: 'n', from, to })).toMatchObject({ received: 3 });
  });

  it('loads and reports nulls once, and starts again from a null that version 1.3.0 has stored', async () => {
    const { source, copy, codes, run } = await setUp('int', '(1, 0, null), (2, 0, null), (3, 0, null)');
    await copy.sql(`insert into sync_position values ('n', '[null,"2"]'); insert into item values (7, 0, 0)`);
    expect([await run(), await run()]).toEqual([3, 0]);
    await source.sql('update item set n = 1, at = 1 where id = 1');
    expect([await run(), await run()]).toEqual([1, 0]);
    expect(await itemsOf(copy)).toEqual([...(await itemsOf(source)), [7, 0]]);
    expect(codes).toEqual(['WATERMARK_NULL']);
  });
});

it.each([
  [`enum('z', '😀', 'a\\\\b', 'it''s', '1') character set utf8mb4`, ['1', '2', '3', '4', '5']],
  [`set('k','j','i','h','g','f','e','d','c','b','a')`, ['0', '1', '6', '1024', '1025']],
  ['varchar(700) character set utf8mb4', ['c', 'a', 'b'].map((end) => `concat(repeat('x', 690), '${end}')`)],
  ['time(6)', [`'-100:00:00.25'`, `'00:00:05'`, `'00:00:05.5'`, `'100:00:00'`]],
  ['year', ['0', '1999', '2000']],
  ['bit(64)', ['1', '18446744073709551614', '18446744073709551615']],
])('MySQL pages through a mark, and a descending key, of %s', async (type, values) => {
  const source = await mysql();
  const rows = values.flatMap((value, at) => [`(${value}, ${at})`, `(${value}, ${at + 10})`]);
  await source.sql(
    `create table t (k ${type}, n int, primary key (k desc, n)); insert into t values ${rows.join()}`,
  );
  for (const options of [{}, { watermark: 'k' }]) {
    const seen = new Set<unknown>();
    for await (const { changes } of sqlTable({ db: source.db, table: 't', batchSize: 1, ...options }).collect(
      undefined,
    )) {
      expect(seen).not.toContain(changes[0]?.row?.['n']);
      seen.add(changes[0]?.row?.['n']);
    }
    expect(seen.size).toBe(rows.length);
  }
});

it("the manual's recipe follows MySQL, also through the writes that a watermark misses", async () => {
  const [source, copy] = [await mysql(), await postgresOn(server)];
  const page = readFileSync(new URL('../../../../docs/table-sync/watermarks.md', import.meta.url), 'utf8');
  await source.sql(
    'create table item (id int primary key, n int); insert into item values (1, 0), (2, 0), (3, 0)',
  );
  await source.sql(/```sql\n([^;]*)/.exec(page)?.[1] ?? '');
  await copy.sql('create table item (id int primary key, n int, updated_at timestamptz)');
  const stop = new AbortController();
  const following = followItems(source.db, copy.db, stop.signal, 300);
  onTestFinished(() => (stop.abort(), following));
  await expect.poll(() => copy.sql(`select from sync_position where name = 'item'`)).toHaveLength(1);
  await source.sql(`update item set n = 1 where id = 1; delete from item where id = 2;
    update item set n = 1, updated_at = '2020-01-01' where id = 3`);
  await expect.poll(() => itemsOf(copy)).toEqual(await itemsOf(source));
});
