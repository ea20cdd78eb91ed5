import { createLogRelay, createOutbox, createOutboxSlot } from '@quorate/outbox-and-event-sync';
import {
  pgTablesSource,
  sqlTable,
  sqlTables,
  startSync,
  syncSchema,
} from '@quorate/outbox-and-event-sync/sync';
import { followPostgres } from '@quorate/replication-adapters/pg';
import { redisTarget } from '@quorate/replication-adapters/redis';
import { migrate, type SqlDatabase } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import { pgChanges } from '@quorate/sql/pg-changes';
import { isolated } from '@quorate/testing';
import { Redis } from 'ioredis';
import pg from 'pg';
import { firstStart } from '../../silence/first-start.js';
import type { Row, Running, Site } from '../../silence/row.js';

/** Slots belong to a whole server, and making one waits for the open transactions of all its databases. */
async function ownServer(defer: Site['defer']): Promise<string> {
  const server = await isolated('postgres');
  defer(() => server.stop());
  return server.url;
}

function open(url: string, { defer }: Site): SqlDatabase {
  const pool = new pg.Pool({ connectionString: url, max: 2 }).on('error', () => {});
  defer(() => void pool.end());
  return pgDatabase(pool);
}

const TABLE = 'create table if not exists item (id varchar(20) primary key, at int)';

/** A published table, the options to read it at `url`, and a way to add a row. */
async function published(site: Site, url = site.url, directUrl = site.directUrl) {
  const db = open(directUrl, site);
  await db.query(TABLE);
  if (site.copy === 0) await db.query('create publication items for table item');
  const connect = () => new pg.Client({ connectionString: url, replication: 'database' } as pg.ClientConfig);
  let count = 0;
  return {
    db,
    options: { connect, slot: 'items', publication: 'items', timeoutMs: site.timeoutMs, onError: site.tell },
    insert: async () => {
      const id = `${site.copy}-${++count}`;
      await db.query('insert into item values ($1, $2)', [id, count]);
      return id;
    },
  };
}

async function publishedElsewhere(site: Site) {
  const url = await ownServer(site.defer);
  return published(site, url, url);
}

const controls = (part: Omit<Running, 'work'>): Omit<Running, 'work'> => ({
  health: () => part.health(),
  close: (how) => part.close(how),
});

const has = async (db: SqlDatabase, id: string) =>
  (await db.query(`select 1 from item where id = '${id}'`)).rowCount === 1;

export const rows: Row[] = [
  {
    parts: ['PgChangeStream'],
    backend: 'postgres',
    server: ownServer,
    takeover: {},
    async start(site) {
      const { options, insert } = await published(site);
      const seen = new Set<unknown>();
      const stream = pgChanges(options);
      void (async () => {
        for await (const batch of stream) {
          for (const change of batch.changes) if (change.kind === 'insert') seen.add(change.row['id']);
          batch.acknowledge();
        }
      })().catch(site.tell);
      return {
        ...controls(stream),
        work: () => insert().then((id) => () => seen.has(id)),
      };
    },
  },
  {
    parts: ['Relay'],
    backend: 'postgres log',
    server: ownServer,
    takeover: {},
    async start(site) {
      const { db, options } = await published(site);
      const { connect, slot, timeoutMs, onError } = options;
      await createOutboxSlot(db, slot);
      const seen = new Set<unknown>();
      const publish = { job: ({ payload }: { payload: unknown }) => void seen.add(payload) };
      const near = open(site.url, site);
      const relay = await firstStart(site, async () => {
        const made = createLogRelay({
          db: near,
          connect,
          slot,
          timeoutMs,
          onError,
          publish,
          deadLetter() {},
        });
        await made.start();
        return made;
      });
      let count = 0;
      return {
        health: () => relay.health(),
        close: (how) => relay.close(how),
        async work() {
          const payload = `${site.copy}-${++count}`;
          await db.transaction((tx) => createOutbox({ slot }).publish(tx, { topic: 'job', payload }));
          return () => seen.has(payload);
        },
      };
    },
  },
  {
    parts: ['Following'],
    backend: 'postgres',
    server: ownServer,
    takeover: {},
    async start(site) {
      const { options, insert } = await published(site);
      const seen = new Set<unknown>();
      let hasCopy = false;
      const part = followPostgres({
        ...options,
        target: {
          hasCopy: () => Promise.resolve(hasCopy),
          apply({ changes, position }) {
            for (const change of changes) if (change.kind === 'insert') seen.add(change.row['id']);
            hasCopy ||= position !== undefined;
            return Promise.resolve();
          },
        },
      });
      return { ...controls(part), work: () => insert().then((id) => () => seen.has(id)) };
    },
  },
  {
    parts: ['Following'],
    backend: 'redis target',
    server: 'redis',
    async start(site) {
      const { options, insert } = await publishedElsewhere(site);
      const [client, direct] = [
        new Redis(site.url, { socketTimeout: site.timeoutMs }),
        new Redis(site.directUrl),
      ];
      client.on('error', () => {});
      site.defer(() => [client, direct].forEach((one) => one.disconnect()));
      const target = redisTarget(client, { prefix: `${site.name}:`, timeoutMs: site.timeoutMs * 0.9 });
      const part = followPostgres({ ...options, target });
      return {
        ...controls(part),
        work: () => insert().then((id) => () => direct.exists(`${site.name}:item:${id}`)),
      };
    },
  },
  ...(['postgres', 'mysql'] as const).flatMap((server): Row[] => [
    {
      parts: ['Sync'],
      backend: `${server} target`,
      server,
      async start(site) {
        const { options, insert } = await publishedElsewhere(site);
        const direct = site.directDb();
        await migrate(direct, syncSchema);
        await direct.query(TABLE);
        const { timeoutMs, onError } = options;
        const part = startSync({
          name: 'items',
          from: pgTablesSource(options),
          to: sqlTables({ db: site.db() }),
          timeoutMs,
          onError,
        });
        return { ...controls(part), work: () => insert().then((id) => () => has(direct, id)) };
      },
    },
    {
      parts: ['Sync'],
      backend: `${server} table`,
      server,
      // The name of the row with the history, which is written last.
      takeover: { after: /[\da-f]{64}/ },
      async start({ db, directDb, copy, timeoutMs, tell }) {
        const direct = directDb();
        await migrate(direct, syncSchema);
        for (const name of ['item', 'original']) await direct.query(TABLE.replace('item', name));
        const from = sqlTable({ db: db(), table: 'original', watermark: 'at', timeoutMs });
        const to = sqlTable({ db: db(), table: 'item' });
        const part = startSync({
          name: 'items',
          from,
          to,
          timeoutMs,
          pollMs: 200,
          onError: tell,
        });
        let at = 100 * copy;
        return {
          ...controls(part),
          async work() {
            const id = String(++at);
            await direct.query(`insert into original values ('${id}', ${id})`);
            return () => has(direct, id);
          },
        };
      },
    },
  ]),
  {
    parts: ['Sync'],
    backend: 'postgres log',
    server: ownServer,
    takeover: {},
    async start(site) {
      const { db, options, insert } = await published(site);
      await migrate(db, syncSchema);
      await db.query(TABLE.replace('item', 'copy'));
      const { timeoutMs, onError } = options;
      const part = startSync({
        name: 'items',
        from: pgTablesSource(options),
        to: sqlTable({ db, table: 'copy' }),
        timeoutMs,
        onError,
      });
      const isCopied = async (id: string) =>
        (await db.query('select from copy where id = $1', [id])).rowCount === 1;
      return { ...controls(part), work: () => insert().then((id) => () => isCopied(id)) };
    },
  },
];
