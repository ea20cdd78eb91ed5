// Runs the four services until Ctrl+C, each in its own process and with its own database.
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { integerOption, randomId, systemRuntime } from '@quorate/runtime';
import { type ServiceName, SERVICES } from './lib/names.ts';
import { openDatabase } from './lib/servers.ts';

/** The HTTP APIs take four ports from here on, and the links between the services the next four. */
const port = integerOption('PORT', Number(process.env['PORT'] ?? 4_101), { min: 1, max: 65_528 });
const shared = {
  SHOP_SECRET: randomId(systemRuntime),
  SHOP_NODES: SERVICES.map((name, at) => `${name}=127.0.0.1:${port + SERVICES.length + at}`).join(),
  ...process.env,
};

// The order service calls the others, so it starts last.
await Promise.all(SERVICES.filter((name) => name !== 'order').map(start));
await start('order');
for (const [at, name] of SERVICES.entries()) console.log(`${name}: http://127.0.0.1:${port + at}/docs`);
console.log('The shop is ready. Try the pages above: add stock, deposit money, and place an order.');

/** Resolves when the service listens. */
async function start(name: ServiceName): Promise<void> {
  const httpPort = port + SERVICES.indexOf(name);
  const env = { ...shared, SHOP_DATABASE_URL: await databaseOf(name), SHOP_HTTP_PORT: String(httpPort) };
  const service = fork(join(import.meta.dirname, 'services', `${name}.ts`), { env });
  // The other services stop with this process.
  service.once('exit', (code) => process.exit(code ?? 1));
  await once(service, 'message');
}

/** A database on the server of DATABASE_URL, which is created on the first start. Without a server, the data is kept in memory. */
async function databaseOf(service: ServiceName): Promise<string> {
  const url = process.env['DATABASE_URL'];
  if (!url) return 'memory://';
  const name = `shop_${service}`;
  await using server = await openDatabase(url, 1);
  const { rows } = await server.db.query('select 1 from pg_database where datname = $1', [name]);
  if (rows.length === 0) await server.db.query(`create database ${name}`);
  return Object.assign(new URL(url), { pathname: name }).href;
}
