// @tier slow
// A process that dies is played by a relay or member that is cut off at once, and whose handlers never return.
import { jetstream } from '@nats-io/jetstream';
import { connect as connectNats } from '@nats-io/transport-node';
import { errorCode, randomId, sleep, systemRuntime } from '@quorate/runtime';
import { type Dialect, migrate, type SqlDatabase } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import { cuttingRelay, freshDatabase, service } from '@quorate/testing';
import { connect as connectAmqp } from 'amqplib';
import * as fc from 'fast-check';
import { Redis } from 'ioredis';
import pg from 'pg';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import {
  type Broker,
  createRelay,
  listDead,
  type Message,
  type PublishBatch,
} from '@quorate/outbox-and-event-sync';
import { natsBroker } from '@quorate/outbox-and-event-sync/nats';
import { postgresBroker, queueSchema } from '@quorate/outbox-and-event-sync/postgres';
import { rabbitmqBroker } from '@quorate/outbox-and-event-sync/rabbitmq';
import { redisBroker } from '@quorate/outbox-and-event-sync/redis';
import { useRelaysOn } from '../../../outbox/test/integration/relay-fixture.js';
import { gate, LONG_LEASE_MS } from '../../../outbox/test/integration/support.js';

const WAIT = { timeout: 60_000, interval: 20 };
const never = new Promise<never>(() => {});
const onError = (): void => {};

/** A database that refuses everything once `life` has aborted. */
function mortal(db: SqlDatabase<Dialect>, life: AbortSignal): SqlDatabase<Dialect> {
  const unlessDead = <R>(call: () => Promise<R>): Promise<R> =>
    life.aborted ? Promise.reject(new Error('dead')) : call();
  return {
    dialect: db.dialect,
    query: (...all) => unlessDead(() => db.query(...all)),
    transaction: (...all) => unlessDead(() => db.transaction(...all)),
    session: (...all) => unlessDead(() => db.session(...all)),
  };
}

describe.each(['postgres', 'mysql', 'sqlite'] as const)('a relay on %s', (dialect) => {
  const fixture = useRelaysOn(dialect);

  /** Runs a relay until the outbox is empty or `handle` calls `die`, and returns whether it died. */
  async function live(
    handle: (id: string, attempts: number, die: () => Promise<never>) => unknown,
    shape: 'handlers' | 'batches' = 'handlers',
  ): Promise<boolean> {
    const { db } = fixture.database;
    const life = new AbortController();
    const died = gate<boolean>();
    const die = (): Promise<never> => {
      life.abort();
      died.open(true);
      return never;
    };
    const t = ({ id, attempts }: Message): unknown =>
      life.signal.aborted ? never : handle(id, attempts, die);
    const batch: PublishBatch = async (messages) => {
      for (const message of messages) await t(message);
      return messages.map(() => 'published');
    };
    const relay = createRelay({
      db: mortal(db, life.signal),
      leaseMs: LONG_LEASE_MS,
      afterDead: 'continue-key',
      onError,
      publish: shape === 'handlers' ? { t } : batch,
    });
    const hasDied = await Promise.race([died.opened, relay.drain().then(() => false)]);
    await relay.close({ drainMs: 0 });
    const past = dialect === 'postgres' ? 'now()' : String(systemRuntime.now() - 60_000);
    for (const table of ['outbox_relay', 'outbox_partition'])
      await db.query(`update ${table} set lease_until = ${past}`);
    return hasDied;
  }

  it.each(['handlers', 'batches'] as const)(
    'gives up exactly the messages that end their process, and charges no other an attempt (%s)',
    async (shape) => {
      const message = fc.record({ key: fc.constantFrom('a', 'b', 'c', 'd', 'e', 'f'), pauseMs: fc.nat(5) });
      const cases = fc.tuple(
        fc.array(message, { minLength: 20, maxLength: 20 }),
        fc.uniqueArray(fc.nat(19), { minLength: 1, maxLength: 2 }),
      );
      let run = 0;
      const check = fc.property(cases, async ([messages, guilty]) => {
        const ids = messages.map((_, n) => `${run}-${n}`);
        const killers = guilty.map((n) => `${run}-${n}`).sort();
        run++;
        await fixture.database.db.query('delete from outbox_dead');
        await fixture.publish(
          ...messages.map(({ key }, n) => ({ id: ids[n] ?? '', topic: 't', key, payload: 0 })),
        );
        const handled = new Set<string>();
        const attempts = new Set<number>();
        let deaths = 0;
        const handle = async (id: string, before: number, die: () => Promise<never>): Promise<void> => {
          attempts.add(before);
          await sleep(systemRuntime, messages[ids.indexOf(id)]?.pauseMs ?? 0);
          if (killers.includes(id)) await die();
          handled.add(id);
        };
        while (await live(handle, shape)) expect(++deaths).toBeLessThanOrEqual(5 * killers.length);
        const dead = await listDead(fixture.database.db);
        expect(dead.map(({ id }) => id).sort()).toEqual(killers);
        for (const { reason } of dead) expect(reason).toContain('HANDLER_CRASHED');
        expect(attempts).toEqual(new Set([0]));
        for (const key of 'abcdef') {
          const isInnocent = (id: string): boolean =>
            messages[ids.indexOf(id)]?.key === key && !killers.includes(id);
          expect([...handled].filter(isInnocent)).toEqual(ids.filter(isInnocent));
        }
      });
      await fc.assert(check, { numRuns: 3, endOnFailure: true });
    },
  );

  it('counts no crash for a handler that deployments interrupt', async () => {
    await fixture.publish({ topic: 't', key: 'k', payload: 0 });
    await live((_id, _attempts, die) => die());
    for (let deployments = 0; deployments < 4; deployments++) {
      const begun = gate();
      const t = (): Promise<never> => {
        begun.open();
        return never;
      };
      const relay = fixture.relay({ maxAttempts: 1, publish: { t } });
      await relay.start();
      await begun.opened;
      await relay.close({ drainMs: 0 });
    }
    const handle = vi.fn();
    await live(handle);
    expect(handle).toHaveBeenCalledOnce();
  });
});

interface Server {
  readonly url: string;
  /** A name that no other test on this server has. */
  readonly group: string;
  open(url: string): Broker | Promise<Broker>;
  /** Ends the leases of the member behind this line, as soon as the server allows. */
  expire(line: { close(): Promise<unknown> }): Promise<unknown>;
}

async function postgres(): Promise<Server> {
  const database = await freshDatabase('postgres');
  onTestFinished(() => database.drop());
  const connect = (url: string): SqlDatabase => {
    const pool = new pg.Pool({ connectionString: url }).on('error', onError);
    onTestFinished(() => void pool.end());
    return pgDatabase(pool);
  };
  const db = connect(database.url);
  await migrate(db, queueSchema);
  return {
    url: database.url,
    group: 'g',
    open: (url) => postgresBroker(connect(url), { leaseMs: LONG_LEASE_MS, pollMs: 10, onError }),
    expire: () => db.query(`delete from queue_lease where name = 'g'`),
  };
}

async function redis(): Promise<Server> {
  const url = await service('redis');
  const prefix = `crashes-${randomId(systemRuntime)}`;
  const connect = (address: string): Redis => {
    const client = new Redis(address).on('error', onError);
    onTestFinished(() => {
      client.disconnect();
    });
    return client;
  };
  const admin = connect(url);
  return {
    url,
    group: 'g',
    open: (address) => redisBroker(connect(address), { prefix, leaseMs: LONG_LEASE_MS, onError }),
    expire: async () => admin.del(await admin.keys(`${prefix}*lease*g`)),
  };
}

/** These leases have to run out. */
const SHORT = { leaseMs: 3_000, timeoutMs: 30_000, onError };

async function nats(): Promise<Server> {
  const stream = `crashes-${randomId(systemRuntime)}`;
  return {
    url: await service('nats'),
    group: 'g',
    async open(servers) {
      const connection = await connectNats({ servers, reconnect: false });
      onTestFinished(() => connection.close());
      return natsBroker(jetstream(connection, { timeout: 30_000 }), { stream, ...SHORT });
    },
    expire: (line) => line.close(),
  };
}

async function rabbitmq(): Promise<Server> {
  const exchange = `crashes-${randomId(systemRuntime)}`;
  let opened: string | undefined;
  return {
    url: await service('rabbitmq'),
    group: exchange,
    open(url) {
      const isAdmin = opened === undefined;
      opened = url;
      // A dead member must not dial its line, which is closed.
      const connect = (): ReturnType<typeof connectAmqp> =>
        isAdmin || opened === url ? connectAmqp(url) : Promise.reject(new Error('dead'));
      return rabbitmqBroker(connect, { exchange, ...SHORT });
    },
    expire(line) {
      opened = '';
      return line.close();
    },
  };
}

describe.each([
  ['postgres', postgres],
  ['redis', redis],
  ['nats', nats],
  ['rabbitmq', rabbitmq],
] as const)('a group on %s', (_name, start) => {
  it.each([true, false])(
    'gives up the message that ends its members, and no other (partitioned: %s)',
    async (partitioned) => {
      const server = await start();
      await using admin = await server.open(server.url);
      await admin.declare(['t'], server.group);
      const ids = ['a', 'b', 'huge', 'c'];
      const rest = { topic: 't', payload: 0, headers: {}, createdAt: 0, attempts: 0, partition: 0, seq: 0 };
      await admin.publish(
        ids.map((id) => ({ id, key: id, ...rest })),
        new AbortController().signal,
      );
      const handled = new Set<string>();
      let deaths = 0;
      for (;;) {
        const line = await cuttingRelay(server.url);
        const broker = await server.open(line.url);
        onTestFinished(async () => {
          await Promise.all([broker.close({ drainMs: 0 }), line.close()]);
        });
        const ended = gate<boolean>();
        const handle = async ({ id }: { readonly id: string }): Promise<void> => {
          if (id === 'huge') {
            await line.vanish();
            ended.open(true);
          }
          // The neighbours are still running during the first two crashes.
          if (id === 'huge' || deaths < 2) await never;
          handled.add(id);
        };
        const report = (error: Error): void => {
          if (errorCode(error.cause) === 'HANDLER_CRASHED') ended.open(false);
        };
        await broker.subscribe(['t'], server.group, handle, {
          partitioned,
          retry: { attempts: 2 },
          onError: report,
        });
        if (!(await ended.opened)) break;
        expect(++deaths).toBeLessThanOrEqual(4);
        await server.expire(line);
      }
      await vi.waitFor(async () => {
        expect(await admin.group(server.group).lag(['t'])).toBe(0);
      }, WAIT);
      expect((await admin.group(server.group).listDead()).map(({ id }) => id)).toEqual(['huge']);
      expect([...handled].sort()).toEqual(['a', 'b', 'c']);
    },
  );
});
