// The runs of a copy for `npm run fuzz -- mysql-copies`. Each reaches its servers through relays, which can hold back any of its
// statements, and cut its connections there.
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { mysqlTablesSource, sqlTables, startSync } from '@quorate/table-sync';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { pgDatabase } from '@quorate/sql/pg';
import callbacks from 'mysql2';
import promises from 'mysql2/promise';
import pg from 'pg';

export type Side = 'source' | 'copy';

/** Bytes that a run has sent to a server. */
export interface Request {
  readonly side: Side;
  readonly text: string;
  /** The number of its connection. */
  readonly connection: number;
  readonly cutConnection: () => void;
}

export interface FollowerOptions {
  readonly name: string;
  readonly urls: Record<Side, string>;
  readonly tables: readonly string[];
  readonly usesPromises: boolean;
  readonly cleans: boolean;
  /** Makes small rounds and loads come in several parts. */
  readonly batchSize: number | undefined;
  /** The server gets the request when this resolves. A function that it resolves with is called before the server can answer. */
  readonly onRequest: (request: Request, from: Follower) => Promise<(() => void) | undefined>;
  readonly onError: (error: Error, from: Follower) => void;
}

export interface Follower {
  readonly isStreaming: () => boolean;
  readonly health: () => unknown;
  /** Cuts the connections to one server. The run may connect again. */
  readonly cut: (side: Side) => void;
  /** Ends the run as the death of its process would: no server hears from it again. */
  readonly kill: () => Promise<void>;
  readonly close: () => Promise<void>;
}

async function relay(
  url: string,
  side: Side,
  onRequest: (request: Request) => Promise<(() => void) | undefined>,
) {
  const { hostname: host, port } = new URL(url);
  const cuts = new Set<() => void>();
  let [isDead, connections] = [false, 0];
  const listener = createServer({ noDelay: true }, (client: Socket) => {
    if (isDead) return void client.destroy();
    const server = connect({ host, port: Number(port), noDelay: true });
    const connection = ++connections;
    const cutConnection = () => {
      cuts.delete(cutConnection);
      client.destroy();
      server.destroy();
    };
    cuts.add(cutConnection);
    let sent = Promise.resolve();
    client.on('data', (bytes: Buffer) => {
      sent = sent.then(async () => {
        if (server.destroyed) return;
        const afterwards = await onRequest({ side, text: bytes.toString(), connection, cutConnection });
        server.write(bytes);
        afterwards?.();
      });
    });
    client.on('error', () => {}).on('close', () => void sent.then(cutConnection));
    server.on('error', cutConnection).pipe(client);
  });
  await once(listener.listen(0, '127.0.0.1'), 'listening');
  const cut = () => {
    for (const cutConnection of cuts) cutConnection();
  };
  return {
    url: Object.assign(new URL(url), { port: (listener.address() as AddressInfo).port }).href,
    cut,
    die() {
      isDead = true;
      cut();
    },
    close: () => void listener.close(),
  };
}

/** A database over a new pool. */
export function openCopy(url: string) {
  if (url.startsWith('mysql')) {
    const pool = promises.createPool(url);
    return { db: mysqlDatabase(pool), end: () => pool.end().catch(() => {}) };
  }
  const pool = new pg.Pool({ connectionString: url });
  pool.on('error', () => {}).on('connect', (client) => client.on('error', () => {}));
  return { db: pgDatabase(pool), end: () => pool.end() };
}

export async function startFollower(options: FollowerOptions): Promise<Follower> {
  const { name, urls, tables, usesPromises, cleans, batchSize } = options;
  const open = (side: Side) => relay(urls[side], side, (request) => options.onRequest(request, follower));
  const relays = { source: await open('source'), copy: await open('copy') };
  const { db, end } = openCopy(relays.copy.url);
  let closed: Promise<void> | undefined;
  const onError = (error: Error) => {
    if (closed === undefined) options.onError(error, follower);
  };
  const sync = startSync({
    name,
    from: mysqlTablesSource({
      connect: () => (usesPromises ? promises : callbacks).createConnection(relays.source.url),
      tables,
      onError,
    }),
    to: Object.assign(
      sqlTables({ db, zeroDatesAsNull: cleans, removeNul: cleans }),
      batchSize !== undefined && { batchSize },
    ),
    onError,
  });
  async function close(drainMs: number): Promise<void> {
    await sync.close({ drainMs });
    for (const one of Object.values(relays)) one.die();
    await end();
    for (const one of Object.values(relays)) one.close();
  }
  const follower: Follower = {
    isStreaming() {
      const states = sync.health().tables ?? [];
      return states.length > 0 && states.every(({ state }) => state === 'streaming');
    },
    health: () => sync.health(),
    cut: (side) => relays[side].cut(),
    kill() {
      for (const one of Object.values(relays)) one.die();
      return (closed ??= close(0));
    },
    close: () => (closed ??= close(5_000)),
  };
  return follower;
}
