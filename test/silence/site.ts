import { randomId, systemRuntime } from '@quorate/runtime';
import { settleWithin } from '@quorate/runtime/internal';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { pgDatabase } from '@quorate/sql/pg';
import { cuttingRelay, freshDatabase, service } from '@quorate/testing';
import { createPool } from 'mysql2/promise';
import pg from 'pg';
import type { Row, Site } from './row.js';

export const LEASE_MS = 3_000;
export const TIMEOUT_MS = 1_500;

/** The server of one test, with everything that must be cleaned up after it. */
export async function openWorld(row: Row) {
  const cleanUps: (() => unknown)[] = [];
  const defer = (cleanUp: () => unknown) => void cleanUps.unshift(cleanUp);
  const server = await startServer(row, defer);
  const directUrl = typeof server === 'string' ? server : server.directUrl;
  const name = `silence${randomId(systemRuntime).slice(0, 12)}`;
  const direct = lazy(() => openPool(directUrl, defer));

  /** `url` is the server's address with another account. */
  async function site(copy: 0 | 1, url = directUrl) {
    const relay = typeof server !== 'string' && copy === 0 ? server : await cuttingRelay(url);
    let pool: ReturnType<typeof openPool> | undefined;
    const ownPool = () => (pool ??= openPool(relay.url, defer));
    const told: unknown[] = [];
    const given: Site = {
      url: relay.url,
      directUrl,
      name,
      copy,
      leaseMs: LEASE_MS,
      timeoutMs: TIMEOUT_MS,
      tell: (error) => void told.push(error),
      db: () => ownPool().db,
      pgPool: () => ownPool().pool as pg.Pool,
      directDb: () => direct().db,
      defer,
    };
    return { given, relay, told, lent: () => pool?.lent() ?? 0 };
  }

  return {
    site,
    defer,
    name,
    directUrl,
    async [Symbol.asyncDispose]() {
      // A part that failed the test may hang here too.
      for (const cleanUp of cleanUps)
        await settleWithin(systemRuntime, 15_000, Promise.resolve().then(cleanUp));
    },
  };
}

async function startServer({ server, twoPhase = false }: Row, defer: Site['defer']) {
  if (typeof server === 'function') return server(defer);
  if (server !== 'postgres' && server !== 'mysql') return service(server);
  const database = await freshDatabase(server, { twoPhase });
  defer(() => database.drop());
  return database.url;
}

/** A pool as docs/guides/operations.md sets it up. `lent` counts the connections that are in use or being opened. */
function openPool(url: string, defer: Site['defer']) {
  if (url.startsWith('mysql')) {
    const pool = createPool({ uri: url, connectTimeout: 2 * TIMEOUT_MS });
    defer(() => pool.end());
    const inner = pool.pool as unknown as Record<'_allConnections' | '_freeConnections', { length: number }>;
    return {
      pool,
      db: mysqlDatabase(pool),
      lent: () => inner._allConnections.length - inner._freeConnections.length,
    };
  }
  const pool = new pg.Pool({ connectionString: url, connectionTimeoutMillis: 2 * TIMEOUT_MS });
  defer(() => pool.end());
  return { pool, db: pgDatabase(pool), lent: () => pool.totalCount - pool.idleCount };
}

function lazy<T>(make: () => T): () => T {
  let made: T | undefined;
  return () => (made ??= make());
}
