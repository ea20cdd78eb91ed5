// Runs the three services until Ctrl+C, each in its own process, and with its own database on the server of DATABASE_URL.
import { type ChildProcess, spawn } from 'node:child_process';
import { join } from 'node:path';
import { Pool } from 'pg';
import { integerOption, randomId, sleep, systemRuntime } from 'quorate/runtime';
import { TABLES } from './tables.ts';

const { DATABASE_URL, REDIS_URL, PORT = '3000', CALL_SECRET = randomId(systemRuntime) } = process.env;
if (!DATABASE_URL || !REDIS_URL) {
  console.error(
    'Start PostgreSQL and Redis, and set DATABASE_URL and REDIS_URL. The role must be allowed to create databases.',
  );
  process.exit(2);
}
const firstPort = integerOption('PORT', Number(PORT), { min: 1, max: 65_533 });
const portOf = (name: string): string => String(firstPort + Object.keys(TABLES).indexOf(name));
const urlOf = (name: string): string => `http://127.0.0.1:${portOf(name)}/${name}`;
const shared = { ...process.env, CALL_SECRET, STOCK_URL: urlOf('stock'), BILLING_URL: urlOf('billing') };

const services: ChildProcess[] = [];
process.once('SIGTERM', () => process.exit());
process.once('exit', () => {
  for (const service of services) service.kill();
});

const server = new Pool({ connectionString: DATABASE_URL });
for (const [name, tables] of Object.entries(TABLES)) {
  const database = `three_services_${name}`;
  const { rowCount } = await server.query('select from pg_database where datname = $1', [database]);
  if (rowCount === 0) await server.query(`create database ${database}`);
  const url = Object.assign(new URL(DATABASE_URL), { pathname: database }).href;
  const pool = new Pool({ connectionString: url });
  await pool.query(tables).finally(() => pool.end());

  const program = join(import.meta.dirname, name, 'server.ts');
  const env = { ...shared, DATABASE_URL: url, PORT: portOf(name) };
  // Node cannot run the decorators of NestJS and TypeORM.
  const loader = name === 'billing' ? ['--import', import.meta.resolve('tsx')] : [];
  const service = spawn(process.execPath, [...process.execArgv, ...loader, program], {
    env,
    stdio: 'inherit',
  });
  services.push(service.once('exit', (code) => process.exit(code ?? 1)));
}
await server.end();

for (const name of Object.keys(TABLES)) while (!(await isListening(name))) await sleep(systemRuntime, 200);

console.log(`The services are ready. Try:
  curl ${urlOf('orders')} -H 'content-type: application/json' -d '{"id":"order-1","item":"lamp","cents":4900}'
  curl ${urlOf('orders')}`);

function isListening(name: string): Promise<boolean> {
  return fetch(urlOf(name), { method: 'HEAD' }).then(
    () => true,
    () => false,
  );
}
