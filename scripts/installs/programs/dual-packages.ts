// A CommonJS service. It gets the CommonJS types and code of these libraries, while our packages get their ES modules.
import assert from 'node:assert/strict';
import { OpenFeature, ProviderEvents } from '@openfeature/server-sdk';
import { metrics, trace } from '@opentelemetry/api';
import { InMemorySpanExporter, SimpleSpanProcessor, TracerProvider } from '@opentelemetry/sdk-trace';
import { sql } from 'drizzle-orm';
import { drizzle } from 'drizzle-orm/node-postgres';
import { Kysely, PostgresDialect } from 'kysely';
import { Pool } from 'pg';
import { openConfig } from 'quorate/config-and-naming';
import { memoryBackend as memoryConfig } from 'quorate/config-and-naming/memory';
import { openFeatureProvider } from 'quorate/config-and-naming/openfeature';
import { createLocks } from 'quorate/distributed-lock';
import { memoryBackend as memoryLocks } from 'quorate/distributed-lock/memory';
import { QuorateInstrumentation } from 'quorate/opentelemetry';
import { createInbox, createOutbox, inboxSchema, outboxSchema } from 'quorate/outbox';
import { migrate, type SqlTransaction } from 'quorate/sql';
import { drizzleTransaction } from 'quorate/sql/drizzle';
import { kyselyTransaction } from 'quorate/sql/kysely';
import { pgDatabase } from 'quorate/sql/pg';
import { z } from 'zod';

async function useQueryBuilders(): Promise<void> {
  const pool = new Pool({ connectionString: process.env.DATABASE_URL });
  const db = pgDatabase(pool);
  for (const schema of [inboxSchema, outboxSchema]) await migrate(db, schema);
  await pool.query('create table orders (id text primary key)');
  const [outbox, inbox] = [createOutbox(), createInbox({ consumer: 'orders' })];

  async function place(tx: SqlTransaction, id: string): Promise<void> {
    await inbox.once(tx, id, async () => void (await tx.query('insert into orders values ($1)', [id])));
    await outbox.publish(tx, { topic: 'order.placed', payload: { id } });
    if (id === 'refused') throw new Error('out of stock');
  }

  const kysely = new Kysely<{ orders: { id: string } }>({ dialect: new PostgresDialect({ pool }) });
  const inKysely = (id: string) => kysely.transaction().execute((trx) => place(kyselyTransaction(trx), id));
  await inKysely('Kysely’s $1');
  await assert.rejects(inKysely('refused'), /out of stock/);
  // @ts-expect-error -- A database is not a transaction.
  assert.throws(() => kyselyTransaction(kysely), { code: 'INVALID_OPTION' });

  const orm = drizzle(pool);
  const inDrizzle = (id: string) => orm.transaction((tx) => place(drizzleTransaction(tx), id));
  await inDrizzle('Drizzle’s $1');
  await assert.rejects(inDrizzle('refused'), /out of stock/);
  // @ts-expect-error -- A database is not a transaction.
  assert.throws(() => drizzleTransaction(orm), { code: 'INVALID_OPTION' });

  let ended: SqlTransaction | undefined;
  await assert.rejects(
    orm.transaction(async (tx) => {
      ended = drizzleTransaction(tx);
      await tx.execute(sql`select 1 / 0`);
    }),
  );
  await assert.rejects(place(ended as SqlTransaction, 'late'), { code: 'TRANSACTION_ENDED' });

  const { rows } = await pool.query('select id from orders order by id');
  assert.deepEqual(rows, [{ id: 'Drizzle’s $1' }, { id: 'Kysely’s $1' }]);
  assert.equal((await outbox.status(db)).pending, 2);
  await pool.end();
}

async function useOpenFeature(): Promise<void> {
  const options = { backend: memoryConfig(), schemas: { maintenance: z.boolean().default(false) } };
  const config = await openConfig({ ...options, namespace: 'shop' });
  await OpenFeature.setProviderAndWait(openFeatureProvider(config));
  const client = OpenFeature.getClient();
  assert.equal((await client.getBooleanDetails('missing', false)).errorCode, 'FLAG_NOT_FOUND');
  assert.equal((await client.getStringDetails('maintenance', '')).errorCode, 'TYPE_MISMATCH');

  const changed = new Promise((resolve) => client.addHandler(ProviderEvents.ConfigurationChanged, resolve));
  await config.publish({ maintenance: true });
  await changed;
  assert.equal(await client.getBooleanValue('maintenance', false), true);

  const invalid = openFeatureProvider(openConfig({ ...options, namespace: 'a/b' }));
  await assert.rejects(OpenFeature.setProviderAndWait('invalid', invalid), { code: 'PROVIDER_FATAL' });
  assert.equal(OpenFeature.getClient('invalid').providerStatus, 'FATAL');
  await OpenFeature.close();
  await config.close();
}

async function useOpenTelemetry(): Promise<void> {
  const exporter = new InMemorySpanExporter();
  const provider = new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter })] });
  const locks = createLocks(memoryLocks());
  async function spansOfLock(): Promise<string[]> {
    exporter.reset();
    await locks.using('invoice/7', () => undefined);
    await provider.forceFlush();
    return exporter.getFinishedSpans().map(({ name }) => name);
  }

  // The provider is registered after the instrumentation has begun.
  const instrumentation = new QuorateInstrumentation();
  trace.setGlobalTracerProvider(provider);
  assert.deepEqual(await spansOfLock(), ['acquire memory']);

  instrumentation.setTracerProvider(provider);
  instrumentation.setMeterProvider(metrics.getMeterProvider());
  assert.deepEqual(await spansOfLock(), ['acquire memory']);
  instrumentation.disable();
  await locks.close();
}

async function main(): Promise<void> {
  await useQueryBuilders();
  await useOpenFeature();
  await useOpenTelemetry();
  console.log('ok');
}

void main();
