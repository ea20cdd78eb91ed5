/** Clients that count how much their server reads, for tests that compare the cost of an operation at two sizes. */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { randomId, systemRuntime } from '@quorate/runtime';
import type { Redis } from 'ioredis';
import type { Pool, RowDataPacket } from 'mysql2/promise';
import pg from 'pg';
import { loadIoredis, loadMysql2 } from './clients.js';

/** A client with one connection. Disposing it closes the client. */
export interface Counted<Client> extends AsyncDisposable {
  readonly client: Client;
  /** Runs `work`, and returns how much was read for the client meanwhile. */
  readonly readsOf: (work: () => unknown) => Promise<number>;
}

function counted<Client>(
  client: Client,
  total: () => Promise<number>,
  close: () => unknown,
): Counted<Client> {
  return {
    client,
    async readsOf(work) {
      const before = await total();
      await work();
      return (await total()) - before;
    },
    async [Symbol.asyncDispose]() {
      await close();
    },
  };
}

/** Counts the rows and index entries read from tables of the database, which nobody else may use. PostgreSQL 15 or newer. */
export function countedPostgres(url: string): Counted<pg.Pool> {
  const pool = new pg.Pool({ connectionString: url, max: 1, idleTimeoutMillis: 0 });
  pool.on('error', () => undefined);
  const total = async (): Promise<number> => {
    await pool.query('select pg_stat_force_next_flush()');
    // Lower numbers belong to the catalog.
    const { rows } = await pool.query<{ n: string }>(
      `select coalesce(sum(pg_stat_get_tuples_returned(oid)), 0) as n from pg_class where oid >= 16384`,
    );
    return Number(rows[0]?.n);
  };
  return counted(pool, total, () => pool.end());
}

/** Counts the rows that MariaDB or MySQL reads. MariaDB also tells of index entries that it passes over. */
export function countedMysql(url: string): Counted<Pool> {
  const pool = loadMysql2().createPool({ uri: url, connectionLimit: 1 });
  const total = async (): Promise<number> => {
    const [rows] = await pool.query<RowDataPacket[]>(
      `show session status where variable_name like 'Handler_read%' or variable_name = 'Handler_icp_attempts'`,
    );
    return rows.reduce((sum, row) => sum + Number(row['Value']), 0);
  };
  return counted(pool, total, () => pool.end());
}

/** A database of `better-sqlite3` or `node:sqlite`. */
interface Sqlite {
  exec(text: string): unknown;
  prepare(text: string): unknown;
  close(): unknown;
}

const PAGE_BYTES = 1_024;

/**
 * Counts the pages that SQLite reads from a new file, which `open` opens. Each statement begins with an empty cache. Linux
 * only: the drivers tell nothing, so this asks the kernel.
 */
export function countedSqlite<Client extends Sqlite>(open: (file: string) => Client): Counted<Client> {
  const folder = mkdtempSync(join(tmpdir(), 'quorate-counted-'));
  const client = open(join(folder, 'counted.db'));
  client.exec(
    `pragma page_size = ${String(PAGE_BYTES)}; pragma synchronous = off; pragma journal_mode = memory`,
  );
  const bytesRead = (): number => Number(/\d+/.exec(readFileSync('/proc/thread-self/io', 'utf8'))?.[0]);
  const prepare = client.prepare.bind(client);
  let pages = 0;
  client.prepare = (text) => {
    const statement = prepare(text) as Record<'all' | 'run', (...values: unknown[]) => unknown>;
    for (const name of ['all', 'run'] as const) {
      const execute = statement[name].bind(statement);
      statement[name] = (...values) => {
        client.exec('pragma shrink_memory');
        const before = bytesRead();
        const result = execute(...values);
        pages += Math.floor((bytesRead() - before) / PAGE_BYTES);
        return result;
      };
    }
    return statement;
  };
  return counted(
    client,
    () => Promise.resolve(pages),
    () => {
      client.close();
      rmSync(folder, { recursive: true });
    },
  );
}

/** Counts commands and the elements of their replies, also inside scripts. Duplicates of the client are not counted. */
export function countedRedis(url: string): Counted<Redis> {
  const { Redis } = loadIoredis();
  const client = new Redis(url);
  const reader = new Redis(url);
  const counter = `counted:${randomId(systemRuntime)}`;
  const send = client.sendCommand.bind(client);
  let outside = 0;
  client.sendCommand = (command, stream) => {
    const name = command.name.toLowerCase();
    if (name === 'evalsha') {
      // The caller then sends the script's text.
      command.reject(new Error('NOSCRIPT'));
      return command.promise;
    }
    // A command that waits for the connection comes here twice.
    if (name === 'eval' && !String(command.args[0]).includes(counter))
      command.args[0] = countingScript(String(command.args[0]), counter);
    else if (name !== 'eval' && name !== 'info')
      command.promise.then(
        (reply) => (outside += [reply].flat(Infinity).length),
        () => undefined,
      );
    return send(command, stream);
  };
  return counted(
    client,
    async () => Number(await reader.get(counter)) + outside,
    async () => {
      await reader.del(counter);
      await Promise.all([client.quit(), reader.quit()]);
    },
  );
}

function countingScript(script: string, counter: string): string {
  return `local server, count = redis, 0
local function counting(call)
  return function(...)
    local reply = call(...)
    count = count + 1 + (type(reply) == 'table' and #reply or 0)
    return reply
  end
end
local redis = setmetatable({ call = counting(server.call), pcall = counting(server.pcall) }, { __index = server })
local result = (function()
${script}
end)()
server.call('INCRBY', '${counter}', count)
return result`;
}

/** Runs `work`, which must not wait, and returns the steps that iterators of all Maps and Sets took meanwhile. */
export function elementsVisited(work: () => unknown): number {
  let steps = 0;
  const restore = [new Map().keys(), new Set().keys()].map((iterator) => {
    const prototype = Object.getPrototypeOf(iterator) as { next: (this: unknown) => unknown };
    const { next } = prototype;
    prototype.next = function () {
      steps++;
      return next.call(this);
    };
    return () => (prototype.next = next);
  });
  try {
    work();
  } finally {
    for (const one of restore) one();
  }
  return steps;
}
