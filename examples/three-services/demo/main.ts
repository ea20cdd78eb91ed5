// Starts the servers and the three services, and places three orders, of which one is above the credit limit. One service is killed on the way.
import assert from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { compiled, freePorts, freshDatabase, isolated } from '@quorate/testing';
import { Pool } from 'pg';
import { randomId, retry, systemRuntime } from 'quorate/runtime';
import { TABLES } from '../src/tables.ts';

interface Service extends AsyncDisposable {
  readonly url: string;
  start(): void;
  stop(signal: NodeJS.Signals): Promise<void>;
}

await using redis = await isolated('redis', { settings: { appendonly: 'yes' } });
const shared = { ...process.env, REDIS_URL: redis.url, CALL_SECRET: randomId(systemRuntime) };

async function launch(name: keyof typeof TABLES, peers: Record<string, string> = {}): Promise<Service> {
  const database = await freshDatabase('postgres');
  const pool = new Pool({ connectionString: database.url });
  await pool.query(TABLES[name]).finally(() => pool.end());
  const port = String((await freePorts(1))[0]);
  const env = { ...shared, ...peers, PORT: port, DATABASE_URL: database.url };
  const program = await compiled(join(import.meta.dirname, '../src', name, 'server.ts'));
  let child: ChildProcess | undefined;
  const service: Service = {
    url: `http://127.0.0.1:${port}/${name}`,
    start: () => void (child = spawn(process.execPath, [program], { env, stdio: 'inherit' })),
    async stop(signal) {
      if (child?.kill(signal) === true) await once(child, 'exit');
    },
    [Symbol.asyncDispose]: () => service.stop('SIGTERM').then(() => database.drop()),
  };
  service.start();
  return service;
}

/** Waits until a service lists these rows. */
function expectRows({ url }: Service, rows: readonly object[]): Promise<void> {
  const check = async (): Promise<void> => assert.deepEqual(await (await fetch(url)).json(), rows);
  return retry(systemRuntime, check, { attempts: 500, maxMs: 500 });
}

await using stock = await launch('stock');
await using billing = await launch('billing');
await using orders = await launch('orders', { STOCK_URL: stock.url, BILLING_URL: billing.url });
await Promise.all([
  expectRows(orders, []),
  expectRows(stock, [{ item: 'lamp', units: 3, demand: 0 }]),
  expectRows(billing, []),
]);

async function order(id: string, cents = 4_900): Promise<void> {
  const body = JSON.stringify({ id, item: 'lamp', cents });
  const answer = await fetch(orders.url, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body,
  });
  assert.equal(answer.status, 202);
}

await order('order-1');
await stock.stop('SIGKILL');
console.log('stock was killed; orders still takes orders');
await order('order-2');
await order('order-3', 490_000);
stock.start();

await expectRows(orders, [
  { id: 'order-1', status: 'invoiced' },
  { id: 'order-2', status: 'invoiced' },
  { id: 'order-3', status: 'cancelled' },
]);
await expectRows(stock, [{ item: 'lamp', units: 1, demand: 3 }]);
await expectRows(billing, [
  { id: 'order-1', cents: 4_900 },
  { id: 'order-2', cents: 4_900 },
]);
console.log('the first two orders have a lamp and an invoice, and the third gave its lamp back');
