// Services that share their configuration through PostgreSQL.
import { once } from 'node:events';
import { createServer, type RequestListener } from 'node:http';
import type { AddressInfo } from 'node:net';
import { openConfig } from '@quorate/config-and-naming';
import { configSchema, postgresBackend } from '@quorate/config-and-naming/postgres';
import { migrate } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import { onTestFinished } from 'vitest';
import { poolOf } from './servers.js';

/** A backend with a pool of its own, as each process has. Its watchers poll, which is the default. */
export function backendAt(url: string) {
  const pool = poolOf(url);
  onTestFinished(() => pool.end());
  return postgresBackend(pgDatabase(pool));
}

export async function createTables(url: string): Promise<void> {
  const pool = poolOf(url);
  await migrate(pgDatabase(pool), configSchema).finally(() => pool.end());
}

/** One instance that reads the namespace `shop`. `options` are those of `openConfig`. */
export async function instance(backend, options) {
  const errors: string[] = [];
  const onError = (error) => errors.push(`${error.message} ${error.cause?.message ?? ''}`);
  const config = await openConfig({ backend, namespace: 'shop', onError, ...options });
  onTestFinished(() => config.close());
  return { config, errors };
}

export async function listen(listener: RequestListener) {
  const server = createServer(listener).listen(0, '127.0.0.1');
  await once(server, 'listening');
  onTestFinished(() => {
    server.close().closeAllConnections();
  });
  const { port } = server.address() as AddressInfo;
  return { server, port, url: `http://127.0.0.1:${port}` };
}
