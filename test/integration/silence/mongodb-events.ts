import { type MongoDatabase, mongoDatabase } from '@quorate/mongodb';
import { createOutbox, createRelay, createScheduler } from '@quorate/outbox-and-event-sync';
import { MongoClient } from 'mongodb';
import { firstStart } from '../../silence/first-start.js';
import type { Row, Site } from '../../silence/row.js';

function open(site: Site, url: string): MongoDatabase {
  const client = new MongoClient(url);
  site.defer(() => client.close());
  return mongoDatabase(client.db(site.name.replaceAll(/\W/g, '_')));
}

export const rows: Row[] = [
  {
    parts: ['Relay', 'TableRelay'],
    backend: 'mongodb',
    server: 'mongodb',
    // The slots of a limit are taken in a transaction, which has written its bucket by this statement.
    takeover: { after: /quorate_limit[^]*expiresAt[^]*visits/ },
    async start(site) {
      const { copy, leaseMs, timeoutMs, tell } = site;
      const [db, direct] = [open(site, site.url), open(site, site.directUrl)];
      const outbox = createOutbox({ db: direct });
      await outbox.status(direct);
      const seen = new Set<unknown>();
      const handle = ({ payload }: { payload: unknown }): unknown => seen.add(payload);
      const relay = await firstStart(site, async () => {
        const publish = { plain: handle, limited: { handle, concurrency: 5 } };
        const made = createRelay({ db, leaseMs, timeoutMs, onError: tell, publish });
        await made.start();
        return made;
      });
      let count = 0;
      return {
        health: () => relay.health(),
        close: (options) => relay.close(options),
        async work() {
          const messages = ['plain', 'limited'].map((topic) => ({ topic, payload: `${copy}-${++count}` }));
          await direct.transaction((tx) => outbox.publish(tx, messages));
          return () => messages.every(({ payload }) => seen.has(payload));
        },
      };
    },
  },
  {
    parts: ['Scheduler'],
    backend: 'mongodb',
    server: 'mongodb',
    async start(site) {
      const { leaseMs, timeoutMs, tell } = site;
      const db = open(site, site.url);
      let runs = 0;
      const scheduler = await firstStart(site, async () => {
        const jobs = { count: { everyMs: 1_000, run: () => runs++ } };
        const made = createScheduler({ db, jobs, leaseMs, timeoutMs, pollMs: 200, onError: tell });
        await made.start();
        return made;
      });
      return {
        health: () => scheduler.health(),
        close: (options) => scheduler.close(options),
        work() {
          const before = runs;
          return Promise.resolve(() => runs > before);
        },
      };
    },
  },
];
