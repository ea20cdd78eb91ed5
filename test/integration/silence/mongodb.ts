import { type MongoDatabase, mongoDatabase, mongoLocks } from '@quorate/mongodb';
import { retry, systemRuntime } from '@quorate/runtime';
import { createCoordinator, participant, saga } from '@quorate/tcc-saga';
import { freshDatabase, isolated } from '@quorate/testing';
import { type ClientSession, MongoClient } from 'mongodb';
import type { Row, Site } from '../../silence/row.js';
import { locksRow } from './distributed-lock.js';
import { called } from './tcc-saga.js';

const AT_WORK = 'at work';
const takeover = { after: new RegExp(AT_WORK) };

export async function emptyDatabase(defer: Site['defer']): Promise<string> {
  const fresh = await freshDatabase('mongodb');
  defer(() => fresh.drop());
  return fresh.url;
}

/** Only the server can end the transaction of a process that has vanished. This one does so after a lease, not after a minute. */
async function impatientServer(defer: Site['defer']): Promise<string> {
  const server = await isolated('mongodb', {
    settings: { setParameter: 'transactionLifetimeLimitSeconds=3' },
  });
  defer(() => server.stop());
  return server.url;
}

/** A client as docs/mongodb/setup.md sets it up. */
export function databaseAt(url: string, { timeoutMs, defer }: Site): MongoDatabase {
  const client = new MongoClient(url, { connectTimeoutMS: 2 * timeoutMs, heartbeatFrequencyMS: timeoutMs });
  defer(() => client.close());
  return mongoDatabase(client.db(), { timeoutMs });
}

function work({ db }: MongoDatabase, session: ClientSession): Promise<unknown> {
  return db.collection('work').findOne({ note: AT_WORK }, { session });
}

export const rows: Row[] = [
  locksRow({ backend: 'mongodb', server: emptyDatabase, takeover: {}, slow: true }, (site) =>
    mongoLocks(databaseAt(site.url, site)),
  ),
  {
    parts: ['Coordinator'],
    backend: 'mongodb',
    server: impatientServer,
    takeover,
    slow: true,
    async start(site) {
      const { leaseMs, timeoutMs, tell } = site;
      const db = databaseAt(site.url, site);
      const order = saga<null, ClientSession>('order')
        .step('a', { run: () => 1, compensate: 'none' })
        .onCompleted((session) => work(db, session));
      const definitions = [order];
      // The observer is not under test, and its first statement makes the collections and indexes.
      const direct = mongoDatabase(databaseAt(site.directUrl, site).db, { timeoutMs: 60_000 });
      const outside = createCoordinator({ db: direct, definitions });
      await outside.list();
      const coordinator = createCoordinator({
        db,
        definitions,
        leaseMs,
        timeoutMs,
        pollMs: 200,
        onError: tell,
      });
      await coordinator.start();
      const closed = new AbortController();
      return {
        health: () => coordinator.health(),
        close(options) {
          closed.abort();
          return coordinator.close(options);
        },
        async work() {
          const { id } = await outside.begin(order, { input: null });
          let hasEnded = false;
          const again = { attempts: 200, minMs: 200, maxMs: 200, onRetry: tell, signal: closed.signal };
          retry(systemRuntime, () => coordinator.wait(id), again).then(() => (hasEnded = true), tell);
          // That includes the saga in whose hook the first copy vanished.
          return async () => hasEnded && (await outside.list({ unfinished: true })).length === 0;
        },
      };
    },
  },
  {
    parts: ['Participant'],
    backend: 'mongodb',
    server: impatientServer,
    takeover,
    slow: true,
    start(site) {
      const db = databaseAt(site.url, site);
      const perform = participant(db, { timeoutMs: site.timeoutMs, run: (session) => work(db, session) });
      return Promise.resolve(
        called(site, (gid) => perform({ gid, branch: 'b', op: 'run', input: null, outputs: {} })),
      );
    },
  },
];
