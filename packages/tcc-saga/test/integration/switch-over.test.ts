// @tier slow
// A participant whose server takes no writes is in an outage, in this process and in another one.
import { chmod, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { deferred, QuorateError } from '@quorate/runtime';
import { migrate } from '@quorate/sql';
import { openDatabase } from '@quorate/sql/internal/open-database';
import {
  barrierSchema,
  createCoordinator,
  defineSaga,
  memoryStore,
  type Participant,
  participant,
  tccSagaSchema,
  transportHandler,
  transportParticipant,
} from '@quorate/tcc-saga';
import { main } from '@quorate/tcc-saga/cli';
import { redisBarrier } from '@quorate/tcc-saga/redis';
import { freshDatabase, isolated } from '@quorate/testing';
import { Redis } from 'ioredis';
import { Kysely, MysqlDialect } from 'kysely';
import { MongoServerError } from 'mongodb';
import { createPool } from 'mysql2';
import { describe, expect, it, onTestFinished } from 'vitest';

const quiet = { onError: () => undefined };
const SLOWLY = { timeout: 60_000 };

async function open(url: string) {
  const { database, close } = await openDatabase(url);
  onTestFinished(close);
  return database;
}

function remote(perform: Participant): Participant {
  const handle = transportHandler(perform);
  return transportParticipant(
    { request: (_to, _channel, body) => handle({ body }) },
    { to: 'stock', channel: 'stock' },
  );
}

/** Whether the first failure of a step that calls `run` uses an attempt, in this process and in another one. */
async function usesAttempt(run: Participant): Promise<boolean[]> {
  const uses: boolean[] = [];
  for (const call of [run, remote(run)]) {
    const [repeated, seen] = [deferred<boolean>(), deferred()];
    let calls = 0;
    const once: Participant = (context) => {
      if (calls++ === 0) return call(context).then(() => repeated.resolve(false));
      repeated.resolve(true);
      return seen.promise;
    };
    const order = defineSaga('order', (s) => s.step('reserve', { run: once, timeoutMs: 60_000 }));
    await using coordinator = createCoordinator({ db: memoryStore(), definitions: [order], ...quiet });
    coordinator.start();
    const { id } = await coordinator.begin(order, { input: null });
    expect(await repeated.promise).toBe(true);
    const step = (await coordinator.status(id))?.steps['reserve'];
    seen.resolve();
    expect(step?.failures).toHaveLength(1);
    uses.push(step?.attempts === 1);
  }
  return uses;
}

describe('a step uses no attempt', () => {
  it('while PostgreSQL is read-only', async () => {
    const fresh = await freshDatabase('postgres');
    onTestFinished(() => fresh.drop());
    await migrate(await open(fresh.url), barrierSchema);
    const url = new URL(fresh.url);
    url.searchParams.set('options', '-c default_transaction_read_only=on');
    expect(await usesAttempt(participant(await open(url.href), { run: () => 1 }))).toEqual([false, false]);
  });

  it('while MySQL is read-only, but it does for another option that prevents a statement', async () => {
    const folder = await mkdtemp(join(tmpdir(), 'quorate-exports-'));
    onTestFinished(() => rm(folder, { recursive: true }));
    await chmod(folder, 0o755);
    const server = await isolated('mysql', { settings: { 'secure-file-priv': folder } });
    onTestFinished(() => server.stop());
    const url = new URL(server.url);
    await (await open(url.href)).query('create database stock');
    url.pathname = '/stock';
    const admin = await open(url.href);
    await migrate(admin, barrierSchema);
    const exporting = participant(admin, {
      run: (tx) => tx.query(`select 1 into outfile '${folder}-beside/stock.txt'`),
    });
    expect(await usesAttempt(exporting)).toEqual([true, true]);
    // Drizzle puts the whole statement before the server's words.
    const wrapping: Participant = (call) =>
      exporting(call).catch((cause: unknown) => {
        throw new Error(`Failed query: select ${'sku, '.repeat(400)}`, { cause });
      });
    expect(await usesAttempt(wrapping)).toEqual([true, true]);

    await admin.query("create user shop@'127.0.0.1'");
    await admin.query("grant select, insert, update, delete on stock.* to shop@'127.0.0.1'");
    await admin.query('set global read_only = 1');
    url.username = 'shop';
    expect(await usesAttempt(participant(await open(url.href), { run: () => 1 }))).toEqual([false, false]);

    // Our transactions begin as `read write`, so in them the error of a read-only transaction can only mean the server.
    await admin.query('set global read_only = 0');
    const refused = participant(admin, {
      run: (tx) => tx.query("signal sqlstate '25006' set mysql_errno = 1792"),
    });
    expect(await usesAttempt(refused)).toEqual([false, false]);
  });

  it('while Redis is a replica', async () => {
    const [primary, replica] = await Promise.all([isolated('redis'), isolated('redis')]);
    const redis = new Redis(replica.url);
    onTestFinished(async () => {
      redis.disconnect();
      await Promise.all([primary.stop(), replica.stop()]);
    });
    await redis.replicaof('127.0.0.1', primary.port);
    const script = "return redis.call('INCR', KEYS[1])";
    const run: Participant = (call) => redisBarrier(redis, call, { script, keys: ['seats'] });
    expect(await usesAttempt(run)).toEqual([false, false]);
  });

  it.each([
    [10_107, 'NotWritablePrimary', false],
    [13_435, 'NotPrimaryNoSecondaryOk', false],
    [189, 'PrimarySteppedDown', false],
    [11_602, 'InterruptedDueToReplStateChange', false],
    [121, 'DocumentValidationFailure', true],
  ])('while MongoDB has no primary: error %i, %s, uses one: %s', async (code, codeName, uses) => {
    const cause = new MongoServerError({ ok: 0, errmsg: 'refused', code, codeName });
    const run = () => Promise.reject(new Error('the stock could not be changed', { cause }));
    expect(await usesAttempt(run)).toEqual([uses, uses]);
  });

  it('while a further participant does not answer', async () => {
    const request = () => Promise.reject(new QuorateError('TIMEOUT', 'no answer came'));
    expect(await usesAttempt(transportParticipant({ request }, { to: 'bank', channel: 'pay' }))).toEqual([
      false,
      false,
    ]);
  });
});

it.each(['postgres', 'mysql'] as const)(
  'a write in a read-only transaction on %s is no outage',
  async (kind) => {
    const fresh = await freshDatabase(kind);
    onTestFinished(() => fresh.drop());
    const db = await open(fresh.url);
    await db.query('create table item (sku int)');
    const run = () => db.transaction((tx) => tx.query('insert into item values (1)'), { readOnly: true });
    expect(await usesAttempt(run)).toEqual([true, true]);
  },
);

it('a write in a transaction that an ORM has made read-only is no outage on MySQL', async () => {
  const fresh = await freshDatabase('mysql');
  onTestFinished(() => fresh.drop());
  await using db = new Kysely<{ item: { sku: number } }>({
    dialect: new MysqlDialect({ pool: createPool(fresh.url) }),
  });
  await db.schema.createTable('item').addColumn('sku', 'integer').execute();
  const run = () =>
    db
      .transaction()
      .setAccessMode('read only')
      .execute((trx) => trx.insertInto('item').values({ sku: 1 }).execute());
  expect(await usesAttempt(run)).toEqual([true, true]);
});

it("resumes more than a hundred stuck sagas with the README's command", async () => {
  const fresh = await freshDatabase('postgres');
  onTestFinished(() => fresh.drop());
  const db = await open(fresh.url);
  await migrate(db, tccSagaSchema);
  let isDown = true;
  const call = () => {
    if (isDown) throw Object.assign(new Error('connect failed'), { code: 'ECONNREFUSED' });
  };
  const retry = { attempts: 1, compensationAttempts: 1 };
  const order = defineSaga('order', (s) => s.step('reserve', { run: call, compensate: call, retry }));
  await using coordinator = createCoordinator({ db, definitions: [order], ...quiet });
  coordinator.start();
  for (let n = 0; n < 110; n++) await coordinator.begin(order, { input: n });
  const count = async (status: 'stuck' | 'compensated') =>
    (await coordinator.list({ statuses: [status], limit: 200 })).length;
  await expect.poll(() => count('stuck'), SLOWLY).toBe(110);
  isDown = false;
  const command = 'retry --status stuck --limit 100000'.split(' ');
  expect(
    await main([...command, '--database', fresh.url], {
      out: () => undefined,
      error: (line) => expect.fail(line),
    }),
  ).toBe(0);
  await expect.poll(() => count('compensated'), SLOWLY).toBe(110);
});
