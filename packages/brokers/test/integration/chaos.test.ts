// @tier slow
// Longer by hand: CHAOS_SEED=7 CHAOS_KEYS=20000 npx vitest run packages/brokers/test/integration/chaos.test.ts
// The seed decides the faults; the servers' timing still differs from run to run.
import {
  createInbox,
  createLogRelay,
  createOutbox,
  createOutboxSlot,
  createRelay,
  type Handlers,
  inboxSchema,
  outboxSchema,
  type Relay,
} from '@quorate/outbox';
import { DeadlineError, type Runtime, seededRandom, systemRuntime } from '@quorate/runtime';
import { isUniqueViolation, migrate, type SqlDatabase } from '@quorate/sql';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { pgDatabase } from '@quorate/sql/pg';
import { freshDatabase, isolated } from '@quorate/testing';
import { createPool } from 'mysql2/promise';
import pg from 'pg';
import { expect, it, onTestFinished } from 'vitest';
import { cuttingProxy } from './cutting-proxy.js';

const SEED = Number(process.env['CHAOS_SEED'] ?? 1);
const KEYS = Number(process.env['CHAOS_KEYS'] ?? 2_000);
/** A transaction publishes for this many keys of its own, and for one of a few that all share. */
const PER_TRANSACTION = 10;
const YEAR_MS = 365 * 86_400_000;

function open(url: string): AsyncDisposable & { readonly db: SqlDatabase } {
  if (url.startsWith('mysql')) {
    const pool = createPool({ uri: url, connectionLimit: 20 });
    return { db: mysqlDatabase(pool), [Symbol.asyncDispose]: () => pool.end().catch(() => {}) };
  }
  const pool = new pg.Pool({ connectionString: url, max: 20 }).on('error', () => {});
  return { db: pgDatabase(pool), [Symbol.asyncDispose]: () => pool.end() };
}

it.each(['postgres', 'mysql', 'log'] as const)(
  'loses, reorders and doubles nothing while requests and replies are cut off and clocks jump: %s',
  async (kind) => {
    const random = seededRandom(SEED);
    const runtime: Runtime = {
      ...systemRuntime,
      now: () => systemRuntime.now() + Math.round((random() - 0.5) * YEAR_MS),
    };
    await using server = await (kind === 'log' ? isolated('postgres') : freshDatabase(kind));
    await using direct = open(server.url);
    await (kind === 'log' ? createOutboxSlot(direct.db, 'chaos') : migrate(direct.db, outboxSchema));
    await migrate(direct.db, inboxSchema);
    await direct.db.query('create table produced (k int primary key, n int not null)');
    await direct.db.query('create table effect (at serial primary key, k int not null, n int not null)');
    await direct.db.query('insert into produced values (-1, 0), (-2, 0), (-3, 0), (-4, 0), (-5, 0)');

    // Relays talk far less than producers and consumers, so more of their packets are cut.
    const cuts = { service: 0, relay: 0 };
    let cutting = false;
    const cutter = (who: keyof typeof cuts, chance: number) => () =>
      cutting && random() < chance && ++cuts[who] > 0;
    const serviceProxy = await cuttingProxy(server.url, cutter('service', 0.002));
    const relayProxy = await cuttingProxy(server.url, cutter('relay', 0.02));
    onTestFinished(() => serviceProxy.close().then(() => relayProxy.close()));
    await using service = open(serviceProxy.url);
    await using relaying = open(relayProxy.url);

    const inbox = createInbox({ consumer: 'chaos' });
    const publish: Handlers<{ t: number }> = {
      t: (message) =>
        service.db.transaction((tx) =>
          inbox.once(tx, message, async () => {
            await tx.query(`insert into effect (k, n) values (${message.key}, ${message.payload})`);
          }),
        ),
    };
    const common = {
      db: relaying.db,
      publish,
      runtime,
      batchSize: 50,
      maxInFlight: 100,
      concurrency: 4,
      maxAttempts: Infinity,
      backoff: { minMs: 1, maxMs: 20 },
      onError: () => {},
    };
    const connect = () =>
      new pg.Client({ connectionString: relayProxy.url, replication: 'database' } as pg.ClientConfig);
    const relay = () =>
      kind === 'log'
        ? createLogRelay({ ...common, slot: 'chaos', connect, deadLetter: () => {} })
        : createRelay({ ...common, leaseMs: 3_000 });
    // A start fails if the machine stalls for a whole lease.
    const start = async (): Promise<Relay> => {
      const one = relay();
      try {
        await one.start();
        return one;
      } catch (error) {
        if (error instanceof DeadlineError) return start();
        throw error;
      }
    };
    await using first = await start();
    await using second = await start();
    cutting = true;

    const outbox = createOutbox({ runtime, ...(kind === 'log' && { slot: 'chaos' }) });
    const produce = (from: number): Promise<void> =>
      service.db
        .transaction(async (tx) => {
          const own = Array.from({ length: PER_TRANSACTION }, (_, index) => from + index);
          const shared = -1 - Math.floor(random() * 5);
          await tx.query(`insert into produced values ${own.map((k) => `(${k}, 1)`).join()}`);
          await tx.query(`update produced set n = n + 1 where k = ${shared}`);
          const { rows } = await tx.query(
            `select k, n from produced where k in (${[...own, shared].join()})`,
          );
          await outbox.publish(
            tx,
            rows.map(({ k, n }) => ({ topic: 't', key: String(k), payload: n })),
          );
          if (random() < 0.1) throw new Error('rolled back');
        })
        // The keys exist if only the reply to the commit was lost.
        .catch((error: unknown) => (isUniqueViolation(error) ? undefined : produce(from)));
    const count = async (from: string): Promise<number> =>
      Number((await direct.db.query(`select count(*) as n from ${from}`)).rows[0]?.['n']);

    // This transaction publishes first and commits last.
    let next = 0;
    await direct.db.transaction(async (late) => {
      await late.query('insert into produced values (-9, 1)');
      await createOutbox({ order: 'insert', ...(kind === 'log' && { slot: 'chaos' }) }).publish(late, {
        topic: 't',
        key: '-9',
        payload: 1,
      });
      const lane = async (): Promise<void> => {
        while (next < KEYS || cuts.relay === 0 || cuts.service === 0)
          await produce((next += PER_TRANSACTION));
      };
      await Promise.all([lane(), lane()]);
      await expect.poll(() => count('effect'), { timeout: 240_000, interval: 200 }).toBeGreaterThan(KEYS / 2);
    });
    cutting = false;
    const total = next + next / PER_TRANSACTION + 1;
    await expect
      .poll(() => count('effect'), { timeout: 240_000, interval: 200 })
      .toBeGreaterThanOrEqual(total);
    await Promise.all([first.close(), second.close()]);

    expect({
      effects: await count('effect'),
      incomplete: await count(
        'produced left join (select k, count(*) as n from effect group by k) e using (k) where produced.n <> coalesce(e.n, 0)',
      ),
      disordered: await count(
        '(select n, row_number() over (partition by k order by at) as place from effect) e where n <> place',
      ),
    }).toEqual({ effects: total, incomplete: 0, disordered: 0 });
  },
);
