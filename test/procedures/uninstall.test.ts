// @tier night
import { expect, it } from 'vitest';
import { ledgerIn } from './harness/ledger.js';
import { procedure } from './harness/page.js';
import { database, replica, sql } from './harness/servers.js';
import { traffic, until } from './harness/traffic.js';

const page = procedure('docs/quorate/uninstall.md');

it.each(['quorate', undefined])(
  'with the schema %s, requests go on and no event is dropped',
  async (schema) => {
    const url = await database();
    const ledger = await ledgerIn(url);
    await sql(url, 'create table orders (n int, is_announced boolean default false)');
    const tables = () =>
      sql(url, `select tablename from pg_tables where schemaname in ('public', 'quorate') order by 1`);
    const before = await tables();
    const placed = (message) =>
      q
        .inbox('shop')
        .transaction(q.db, message, (tx) => ledger.record(tx, { key: 'all', n: message.payload }));
    const start = () => replica(url, { schema, events: { placed } });
    const { q, stop } = await start();
    await sql(
      url,
      `create function announce() returns trigger language plpgsql as $$ begin
      perform ${schema ?? 'public'}.outbox_publish('placed', 'all', to_json(new.n));
      new.is_announced := true;
      return new;
    end $$;
    create trigger announce before insert on orders for each row execute function announce()`,
    );
    const requests = traffic((n) => sql(url, 'insert into orders (n) values ($1)', [n]), { everyMs: 60 });
    await requests.more();
    const env = { DATABASE_URL: url, ...(schema && { QUORATE_SCHEMA: schema }) };
    async function drop(): Promise<void> {
      if (schema !== undefined) await sql(url, page.sql('drop schema'));
      else for (const { format } of await sql(url, page.sql('pg_proc'))) await sql(url, format);
    }

    await sql(url, 'drop trigger announce on orders');
    await until('empty queues', async () => {
      const { queues } = JSON.parse(await page.run('queues', { env, replace: { queues: 'queues --json' } }));
      return queues.every(({ counts }) => Object.values(counts).every((count) => count === 0));
    });
    await stop();
    await drop();
    await requests.more(5);

    // Mishap: a forgotten process starts.
    await (await start()).stop();
    expect(await tables()).not.toEqual(before);
    await drop();
    await requests.more(5);

    expect((await page.attempt('queues', { env })).text).toContain('SCHEMA_MISSING');
    expect(await tables()).toEqual(before);
    await requests.stop();
    await ledger.expectClean((await sql(url, 'select n from orders where is_announced')).map(({ n }) => n));
    expect(requests.failed).toEqual([]);
  },
);
