// Real servers and replicas with default options. Everything ends with the test that asked for it, the newest first.
import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { Socket } from 'node:net';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { BrokerOptions } from '@quorate/brokers';
import { freshDatabase, isolated, startPostgres } from '@quorate/testing';
import pg from 'pg';
import { quorate } from 'quorate';
import { onTestFinished } from 'vitest';
import { BROKERS, type BrokerName } from '../../chaos/services/brokers.js';

/** The address of an empty database on the run's shared server. */
export async function database(kind: 'postgres' | 'mysql' | 'mongodb' = 'postgres'): Promise<string> {
  const fresh = await freshDatabase(kind);
  onTestFinished(() => fresh.drop());
  return fresh.url;
}

/** A database for {@link backup}. The build of `npm run check -- newest` has no `pg_dump`, so there it is on conda-forge's PostgreSQL. */
export async function databaseToDump(): Promise<string> {
  if (process.env['QUORATE_NEWEST'] === undefined) return database();
  const instance = await startPostgres({ recent: true });
  onTestFinished(() => instance.stop());
  return instance.url;
}

/** A server for this test alone, which it may kill or restart. */
export async function server(...args: Parameters<typeof isolated>) {
  const instance = await isolated(...args);
  onTestFinished(() => instance.stop());
  return instance;
}

/** Runs SQL on PostgreSQL, on a connection of its own. Returns the rows of the last statement. */
export async function sql(url: string, text: string, values?: unknown[]): Promise<unknown[]> {
  const client = new pg.Client({ connectionString: url }).on('error', () => undefined);
  await client.connect();
  try {
    return [await client.query(text, values)].flat().at(-1).rows;
  } finally {
    await client.end();
  }
}

/** Runs a client program of the server at `url`, and returns its output. */
async function runProgram(url: string, name: string, args: string[], input?: string): Promise<string> {
  const [{ setting: folder }] = await sql(url, `select setting from pg_config where name = 'BINDIR'`);
  const program = existsSync(join(folder, name)) ? join(folder, name) : name;
  const running = promisify(execFile)(program, [...args, url], { maxBuffer: 2 ** 28 });
  if (input !== undefined) running.child.stdin?.end(input);
  return (await running).stdout;
}

const load = (url: string, dump: string) =>
  runProgram(url, 'psql', ['--quiet', '--no-psqlrc', '--set', 'ON_ERROR_STOP=1'], dump);

/** Copies the tables and routines of a database without their rows. */
export async function copyDefinitions(from: string, to: string): Promise<void> {
  await load(to, await runProgram(from, 'pg_dump', ['--schema-only']));
}

/** Takes a backup with `pg_dump`. Nothing may use the database during `restore`, which replaces all its schemas. */
export async function backup(url: string) {
  const dump = await runProgram(url, 'pg_dump', []);
  return {
    restore: async (into = url): Promise<void> => {
      const schemas = `select nspname from pg_namespace where nspname !~ '^(pg_|information_schema$)'`;
      for (const { nspname } of await sql(into, schemas))
        await sql(into, `drop schema ${pg.escapeIdentifier(nspname)} cascade`);
      await sql(into, 'create schema public');
      await load(into, dump);
    },
  };
}

/** A broker's server, with the settings that the manual asks for. */
export async function brokerSite(name: BrokerName) {
  const { settings = {} } = BROKERS[name];
  const url = name === 'postgres' ? await database() : (await server(name, { settings })).url;
  return {
    url,
    /** A broker with a client of its own, as each process has. */
    async open(options: BrokerOptions = {}) {
      const { broker, end } = await BROKERS[name].open(url, options);
      const close = once(async () => {
        await broker.close();
        await end?.();
      });
      onTestFinished(close);
      return { broker, close };
    },
  };
}

export type BrokerSite = Awaited<ReturnType<typeof brokerSite>>;

/** A pool that survives the end of its connections. */
export function poolOf(url: string, options: pg.PoolConfig = {}): pg.Pool {
  return new pg.Pool({ connectionString: url, ...options })
    .on('error', () => undefined)
    .on('connect', (client) => client.on('error', () => undefined));
}

/** The sockets of one process. After `cut`, none of them carries another byte, and nor does a new one. */
function sockets() {
  const open = new Set<Socket>();
  let isCut = false;
  const end = (socket: Socket) =>
    socket.destroy(Object.assign(new Error('the process has died'), { code: 'ECONNRESET' }));
  return {
    create(): Socket {
      const socket = new Socket().on('close', () => open.delete(socket));
      open.add(socket);
      return socket.on('connect', () => isCut && end(socket));
    },
    cut(): void {
      isCut = true;
      for (const socket of open) end(socket);
    },
  };
}

/** One process of a service on PostgreSQL: `quorate(options)` with a pool of its own, and with `site` a broker of its own. */
export async function replica(
  url: string,
  { site, ...options }: { site?: BrokerSite } & Record<string, unknown> = {},
) {
  const errors = [];
  const onError = (error: unknown): void => void errors.push(error);
  const network = sockets();
  const pool = poolOf(url, { stream: () => network.create() });
  const opened = await site?.open({ onError });
  const started: { q?: { close: (options?: object) => Promise<void> } } = {};
  const stop = once(async () => {
    await started.q?.close();
    await opened?.close();
    await pool.end();
  });
  onTestFinished(stop);
  const q = await quorate({ db: pool, onError, ...(opened && { broker: opened.broker }), ...options });
  started.q = q;
  return {
    q,
    pool,
    /** What `onError` was given. */
    errors,
    /** Publishes an event in a transaction of its own. */
    publish: (event: object) => q.db.transaction((tx: unknown) => q.outbox.publish(tx, event)),
    /** An orderly stop, as on SIGTERM. */
    stop,
    /** A death as its database sees one: the connections break, nothing is handed over, and the leases have to expire. */
    async die(): Promise<void> {
      network.cut();
      await q.close({ drainMs: 0 }).catch(() => undefined);
      await opened?.close();
    },
  };
}

function once(work: () => Promise<void>): () => Promise<void> {
  let done: Promise<void> | undefined;
  return () => (done ??= work());
}
