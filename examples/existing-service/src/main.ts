// Runs one of the services with Quorate until Ctrl+C: npm start -- fastify
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { Pool } from 'pg';
import { choiceOption } from 'quorate/runtime';
import { config } from './config.ts';

const SERVICES = {
  nestjs: { needs: { DATABASE_URL: 'PostgreSQL' }, start: () => import('./nestjs/with-quorate/main.ts') },
  fastify: {
    needs: { DATABASE_URL: 'PostgreSQL', REDIS_URL: 'Redis' },
    start: () => import('./fastify/with-quorate/server.ts'),
  },
  express: {
    needs: { MONGO_URL: 'a replica set of MongoDB' },
    start: () => import('./express/with-quorate/server.ts'),
  },
};

const { needs, start } =
  SERVICES[
    choiceOption('the service', process.argv[2] ?? 'nestjs', ['nestjs', 'fastify', 'express'] as const)
  ];
const missing = Object.entries(needs).filter(([variable]) => !process.env[variable]);
for (const [variable, server] of missing) console.error(`Start ${server}, and set ${variable}.`);
if (missing.length > 0) process.exit(2);

if ('DATABASE_URL' in needs) {
  const pool = new Pool({ connectionString: config.databaseUrl });
  await pool.query(`create table if not exists invoice (
    id serial primary key, customer text not null, cents int not null, status text not null default 'open')`);
  await pool.end();
}

// Without a provider of mails and payments, the requests to it are printed.
if (!process.env['PROVIDER_URL']) {
  const provider = createServer((request, response) => {
    void text(request)
      .then((body) => console.log(request.url, body), console.error)
      .finally(() => response.end());
  });
  await once(provider.listen(0, '127.0.0.1').unref(), 'listening');
  config.providerUrl = `http://127.0.0.1:${(provider.address() as AddressInfo).port}`;
}

await start();
console.log(`The service is ready. Try:
  curl http://localhost:${config.port}/invoices -H 'content-type: application/json' -d '{"customer":"ada","cents":4900}'`);
