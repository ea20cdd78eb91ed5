// @tier slow
import { sqlTables } from '@quorate/table-sync';
import { isolated } from '@quorate/testing';
import { afterAll, describe, expect, it } from 'vitest';
import { follow, logOf, mysql, postgresOn } from './sync-support.js';

const postgres = await isolated('postgres', { settings: { wal_level: 'logical' } });
afterAll(() => postgres.stop());

const TABLES = `create table person (id int primary key, name text);
  create table member (person int, invited_by int, team int,
    foreign key (person) references person (id) on delete cascade on update cascade,
    foreign key (invited_by) references person (id) on delete set null)`;
const MEMBERS = `select concat_ws(' ', person, coalesce(invited_by, 0), team) as text from member order by person, team, invited_by`;

describe.each(['postgres', 'mysql'])('a table without a key, in a copy on %s', (dialect) => {
  // Persons 1 to 30 have invited the members, who are persons 101 to 103. Batches are so small that each statement spans several.
  it.each([
    ['a deletion sets its column to null', 'delete from person where id <= 30', 'may reload'],
    [
      'a key moves beside a deletion',
      'delete from person where id = 31; update person set id = id + 100 where id > 100',
      'may reload',
    ],
    ['a deletion cascades', 'delete from person where id between 31 and 101', 'never reloads'],
    [
      'a deletion cascades beside an update',
      `update person set name = 'new'; delete from person where id between 31 and 101`,
      'never reloads',
    ],
  ])('has each row once after %s', async (_, change, reloads) => {
    const source = await postgresOn(postgres);
    const copy = await (dialect === 'mysql' ? mysql() : postgresOn(postgres));
    for (const place of [source, copy]) await place.sql(TABLES);
    await source.sql(`alter table member replica identity full; insert into person select generate_series(1, 130);
      insert into member select 101 + i % 3, i, i % 2 from generate_series(1, 30) i; create publication p for table person, member`);
    const reports: unknown[] = [];
    const log = { ...logOf(source), maxChanges: 8, onError: (error: unknown) => void reports.push(error) };
    const run = follow(source, sqlTables({ db: copy.db }), log);
    await run.caughtUp();

    await source.sql(change);
    await run.caughtUp();
    const rows = await source.sql(MEMBERS);
    // A later comparison would repair doubled rows, so they are counted at once.
    expect(await copy.sql(MEMBERS)).toHaveLength(rows.length);
    await expect.poll(async () => (await copy.sql(MEMBERS)).flat().sort()).toEqual(rows.flat().sort());
    if (reloads === 'never reloads') expect(reports).toEqual([]);
  });
});
