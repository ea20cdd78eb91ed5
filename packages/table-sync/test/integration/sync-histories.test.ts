// @tier slow
// Real servers whose history changes. The simulation tries many more orders of the same faults.
import { sqlTable, sqlTables, synchronize, type SyncTarget } from '@quorate/table-sync';
import { deferred } from '@quorate/runtime';
import type { SqlRow } from '@quorate/sql';
import { isolated, startStandby } from '@quorate/testing';
import { afterAll, expect, it } from 'vitest';
import { follow, logOf, type Place, postgresAt, postgresOn } from './sync-support.js';

const [server, elsewhere] = await Promise.all([isolated('postgres'), isolated('postgres')]);
afterAll(() => Promise.all([server.stop(), elsewhere.stop()]));

const ITEM = 'create table item (id int primary key, name text)';
const rowsOf = ({ sql }: Place) => sql('select * from item order by id');

async function setUp() {
  const [source, copy] = await Promise.all([postgresOn(server), postgresOn(elsewhere)]);
  await source.sql(
    `${ITEM}; create publication p for table item; insert into item select n, 'old' from generate_series(1, 25) n`,
  );
  await copy.sql(ITEM);
  const reports: string[] = [];
  const log = {
    ...logOf(source),
    maxChanges: 10,
    onError: ({ message }: Error) => void reports.push(message),
  };
  return { source, copy, log, reports, to: sqlTables({ db: copy.db }) };
}

it('nothing comes twice when the server restarts and has forgotten acknowledgements', async () => {
  const { source, copy, log, reports, to } = await setUp();
  let collected = 0;
  const run = follow(source, to, log, { onProgress: (progress) => ({ collected } = progress) });
  await run.caughtUp();
  await source.sql(`delete from item; insert into item select n, 'new' from generate_series(1, 25) n`);
  await run.caughtUp();
  // A clean shutdown waits until the reader has received everything.
  await server.restart();
  await expect.poll(() => source.sql(`insert into item values (99, 'later')`)).toEqual([]);
  await run.caughtUp();
  expect([await rowsOf(copy), collected]).toEqual([await rowsOf(source), 25 + 50 + 1]);
  expect(reports.join()).not.toContain('COPY_OUTDATED');
});

it('a second run waits for the load of the first, and takes over without a new one', async () => {
  const { source, copy, log, reports, to } = await setUp();
  const [halfway, goOn] = [deferred(), deferred()];
  const slow: SyncTarget<SqlRow> = {
    position: to.position,
    receive: (...args) => to.receive(...args).finally(() => (halfway.resolve(), goOn.promise)),
  };
  const first = follow(source, slow, log);
  await halfway.promise;
  let collected = 0;
  const second = follow(source, to, log, { onProgress: (progress) => ({ collected } = progress) });
  await expect.poll(() => reports.join()).toContain('SLOT_IN_USE');
  goOn.resolve();
  await first.caughtUp();
  await first.stop();
  await source.sql('delete from item where id = 1');
  await second.caughtUp();
  expect([await rowsOf(copy), collected]).toEqual([await rowsOf(source), 1]);
});

it("a target that was set back or emptied is copied anew, and a stranger's is left alone", async () => {
  const { source, copy, log, to } = await setUp();
  const catchUp = async () => {
    const run = follow(source, to, log);
    await run.caughtUp();
    await run.stop();
    expect(await rowsOf(copy)).toEqual(await rowsOf(source));
  };
  await catchUp();
  await copy.sql('create table old_item as table item; create table old_position as table sync_position');
  await source.sql(`delete from item where id < 5; update item set name = 'new'`);
  await catchUp();
  await copy.sql(
    'truncate item, sync_position; insert into item table old_item; insert into sync_position table old_position',
  );
  await catchUp();
  await copy.sql('truncate item, sync_position');
  await catchUp();

  await copy.sql(`truncate item, sync_position; insert into item values (1, 'theirs')`);
  expect(await follow(source, to, log).ended).toMatchObject({ code: 'TARGET_NOT_EMPTY' });
  expect(await rowsOf(copy)).toEqual([[1, 'theirs']]);
});

it('a slot that rests behind the last transaction is accepted only with its mark', async () => {
  const { source, copy, log, reports, to } = await setUp();
  const first = follow(source, to, { ...log, timeoutMs: 6_000 });
  await first.caughtUp();
  const [[end] = []] = await source.sql('select pg_current_wal_insert_lsn()::text');
  await source.sql(`create table noise as select generate_series(1, 5000)`);
  const passed = `select from pg_replication_slots where slot_name = '${log.slot}' and confirmed_flush_lsn > '${String(end)}'`;
  await expect.poll(() => source.sql(passed), { timeout: 40_000 }).toHaveLength(1);
  await first.stop();
  const idle = (await to.position(log.slot)) ?? '';
  // The same positions, from a history whose last transaction was another one.
  const foreign = idle.replace(/\d+$/, (ms) => String(Number(ms) + 1));
  const [[confirmed] = []] = await source.sql(
    `select (confirmed_flush_lsn - '0/0')::text from pg_replication_slots where slot_name = '${log.slot}'`,
  );
  expect(BigInt(String(confirmed))).toBeLessThanOrEqual(BigInt(idle.split(' ')[4] ?? ''));
  await copy.sql(`update sync_position set position = '${foreign}'; delete from item where id = 1`);
  await follow(source, to, log).caughtUp();
  expect(await rowsOf(copy)).toEqual(await rowsOf(source));
  expect(reports.join()).toContain('another history');
});

it('a last transaction that comes again at its position, but a millisecond later, is of another history', async () => {
  const { source, copy, log, reports, to } = await setUp();
  const first = follow(source, to, log);
  await first.caughtUp();
  // A slot that stays before the transaction, however far the log moves on.
  await source.sql(`select pg_copy_logical_replication_slot('${log.slot}', '${log.slot}_early')`);
  await first.caughtUp();
  await first.stop();
  const earlier = (await to.position(log.slot))?.replace(/\d+$/, (ms) => String(Number(ms) - 1));
  await copy.sql(`update sync_position set position = '${earlier}'; insert into item values (30, 'lost')`);
  await follow(source, to, { ...log, slot: `${log.slot}_early` }, { name: log.slot }).caughtUp();
  expect(await rowsOf(copy)).toEqual(await rowsOf(source));
  expect(reports.join()).toContain('went back in time');
});

it('a promoted standby that was behind is copied anew, and another server is refused', async () => {
  const { source, copy, log, reports, to } = await setUp();
  await using standby = await startStandby(server);
  const promoted = postgresAt(Object.assign(new URL(source.url), { port: standby.port }).href);
  await promoted.sql('select pg_promote()');
  // Its slot has the same name, and its log has passed the position of the copy.
  await promoted.sql(`select pg_create_logical_replication_slot('${log.slot}', 'pgoutput')`);
  await promoted.sql(`insert into item values (31, 'promoted'); select pg_switch_wal()`);
  await source.sql(`delete from item where id = 1; insert into item values (30, 'lost')`);
  const run = follow(source, to, log);
  await run.caughtUp();
  await run.stop();
  const next = follow(promoted, to, { ...log, connect: logOf(promoted).connect });
  await expect.poll(() => rowsOf(copy)).toEqual(await rowsOf(promoted));
  await next.stop();
  expect(reports.join()).toContain('went back in time');

  const stranger = await postgresOn(elsewhere);
  await stranger.sql(`${ITEM}; create publication p for table item`);
  expect(await follow(stranger, to, { ...log, connect: logOf(stranger).connect }).ended).toMatchObject({
    code: 'SOURCE_CHANGED',
  });
  expect(await rowsOf(copy)).toEqual(await rowsOf(promoted));

  // The position of a table is bound to its source, too.
  await copy.sql('truncate item');
  const byTable = ({ db }: Place) =>
    synchronize({
      name: 'n',
      from: sqlTable({ db, table: 'item' }),
      to: sqlTable({ db: copy.db, table: 'item' }),
    });
  await source.sql('do $$ begin for n in 1..100 loop perform txid_current(); commit; end loop; end $$');
  await byTable(source);
  await expect(byTable(stranger)).rejects.toThrow(/SOURCE_CHANGED.*another database/);
  await expect(byTable(promoted)).rejects.toThrow(/SOURCE_CHANGED.*back in time/);
});

it('goes on from the position of an earlier release, without a new load', async () => {
  const { source, copy, log, to } = await setUp();
  await source.sql(`select pg_create_logical_replication_slot('${log.slot}', 'pgoutput')`);
  await copy.sql(`insert into sync_position values ('${log.slot}', '0')`);
  await source.sql(`insert into item values (99, 'later')`);
  await follow(source, to, log).caughtUp();
  expect([await rowsOf(copy), await to.position(log.slot)]).toEqual([
    [[99, 'later']],
    expect.stringMatching(/^pg1 /),
  ]);
});
