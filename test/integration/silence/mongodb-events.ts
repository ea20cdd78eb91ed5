import { mongoDatabase } from '@quorate/mongodb';
import { createOutbox, createRelay, createScheduler } from '@quorate/outbox-and-event-sync';
import { firstStart } from '../../silence/first-start.js';
import type { Row } from '../../silence/row.js';
import { databaseAt, emptyDatabase } from './mongodb.js';

export const rows: Row[] = [
  {
    parts: ['Relay', 'TableRelay'],
    backend: 'mongodb',
    server: emptyDatabase,
    slow: true,
    takeover: {},
    async start(site) {
      const { copy, leaseMs, timeoutMs, tell } = site;
      const db = databaseAt(site.url, site);
      // The publisher is not under test, and its first call builds the indexes.
      const direct = mongoDatabase(databaseAt(site.directUrl, site).db, { timeoutMs: 60_000 });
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
    server: emptyDatabase,
    slow: true,
    async start(site) {
      const { leaseMs, timeoutMs, tell } = site;
      const db = databaseAt(site.url, site);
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
