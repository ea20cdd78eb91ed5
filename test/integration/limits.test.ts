// @tier slow
// The rows of the kit of limits that need PostgreSQL, in real time. `../limits.test.ts` has the others.
import { createBrokerLink, memoryBroker, type Subscriber } from '@quorate/brokers';
import { createLogRelay, createOutbox, createOutboxSlot, inboxSchema, outboxSchema } from '@quorate/outbox';
import { sleep, systemRuntime } from '@quorate/runtime';
import { inSchema, migrate } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import { isolated } from '@quorate/testing';
import pg from 'pg';
import { afterAll, onTestFinished } from 'vitest';
import { handlersOf, topicsOf } from '../limits/events.js';
import { checkRows } from '../limits/kit.js';
import type { Row } from '../limits/row.js';

// Creating a slot waits for every open transaction of the server, so it is not the shared one.
const server = await isolated('postgres', { settings: { max_replication_slots: '20' } });
const pool = new pg.Pool({ connectionString: server.url, max: 30 }).on('error', () => undefined);
const onError = () => undefined;
const pass = (ms: number) => sleep(systemRuntime, ms);
const SAME_AS_RELAY = 'the row of relays checks it in virtual time';
let sites = 0;

afterAll(async () => {
  await pool.end();
  await server.stop();
});

const subscribers: Row = {
  defaultSlots: 16,
  exempt: { 'blocked loop': SAME_AS_RELAY, claims: SAME_AS_RELAY },
  async open() {
    const db = inSchema(pgDatabase(pool), `site_${++sites}`);
    for (const set of [outboxSchema, inboxSchema]) await migrate(db, set);
    const broker = memoryBroker({ onError });
    onTestFinished(() => broker.close({ drainMs: 0 }));
    const rest = { headers: {}, createdAt: 0, attempts: 0, partition: 0, seq: 0 };
    return {
      pass,
      add: (topic, ids) =>
        broker.publish(
          ids.map((payload) => ({
            ...rest,
            topic,
            payload,
            id: `${topic}-${payload}`,
            key: `${topic}-${payload}`,
          })),
          new AbortController().signal,
        ),
      async start(settings) {
        const subscribes = topicsOf<Subscriber>(
          settings,
          (name) => (_tx, message, signal) => settings.work(name, Number(message.payload), signal),
        );
        const link = createBrokerLink({ db, broker, service: 'workers', subscribes, onError });
        const relay = link.createRelay({ concurrency: settings.concurrency });
        await relay.start();
        return relay;
      },
    };
  },
};

const logRelays: Row = {
  defaultSlots: 16,
  exempt: {
    'shared limit': 'it refuses limits over all processes',
    claims: 'one relay reads the log, and the others stand by',
    'blocked loop': 'it has no lease',
  },
  async open() {
    const [db, slot] = [pgDatabase(pool), `site_${++sites}`];
    await createOutboxSlot(db, slot);
    const outbox = createOutbox({ slot });
    return {
      pass,
      add: (topic, ids) =>
        db.transaction((tx) =>
          outbox.publish(
            tx,
            ids.map((payload) => ({ topic, payload })),
          ),
        ),
      async start(settings) {
        const relay = createLogRelay({
          ...{ db, slot, onError, deadLetter: onError, concurrency: settings.concurrency },
          connect: () =>
            new pg.Client({ connectionString: server.url, replication: 'database' } as pg.ClientConfig),
          publish: handlersOf(settings),
        });
        await relay.start();
        return relay;
      },
    };
  },
};

checkRows({ subscribers, 'relays on the log': logRelays });
