import { identifierOption, systemRuntime } from '@quorate/runtime';
import type { SqlDatabase } from '@quorate/sql';
import { createTransport, type Transport } from '@quorate/transport';
import { createTcpLink } from '@quorate/transport/tcp';
import { hooks } from './admin.ts';
import { createHttp, type Http } from './http.ts';
import { type ServiceName, SERVICES } from './names.ts';
import { runOffice } from './office.ts';
import { openDatabase } from './servers.ts';

const CLOSE_WITHIN_MS = 15_000;

/** The base of a service: its own database, its HTTP server, and the other services. */
export interface Service {
  readonly db: SqlDatabase;
  readonly http: Http;
  readonly transport: Transport;
  /** Functions to call before the database is closed; the last one first. */
  onClose(close: () => Promise<void>): void;
}

/**
 * Runs one service in this process until it is told to stop. It is configured by its environment:
 *
 * - `SHOP_DATABASE_URL`: the service's own database, or `memory://` for one inside its process
 * - `SHOP_HTTP_PORT`: where its HTTP API listens
 * - `SHOP_NODES`: where the four services listen for each other, `order=127.0.0.1:4201,inventory=...`
 * - `SHOP_SECRET`: the secret that the services share, to recognise each other
 * - `SHOP_OFFICE_URL`, optional: the database of the back office; with it the service joins that
 * - `SHOP_AMQP_URL`, `SHOP_REDIS_URL`, `SHOP_PREFIX`, optional: see `servers.ts`
 */
export async function runService(
  name: ServiceName,
  description: string,
  setUp: (service: Service) => Promise<void>,
): Promise<void> {
  const nodes = nodesOf(variable('SHOP_NODES'));
  const databaseUrl = variable('SHOP_DATABASE_URL');
  const officeUrl = process.env['SHOP_OFFICE_URL'];
  const database = await openDatabase(databaseUrl, 12);
  const { db } = database;
  const link = createTcpLink({
    self: name,
    clusterId: 'quorate-shop',
    listen: listenOn(nodes, name),
    peers: nodes,
    // A service that was killed is back within seconds: look for it often.
    reconnect: { maxMs: 500 },
    auth: { secret: variable('SHOP_SECRET') },
  });
  const transport = createTransport(hooks.wrapLink(link));
  const http = await createHttp(`${name} service`, description, async () => {
    await db.query('select 1');
  });

  // Torn down in the reverse order: first no new requests, then the ones under way finish, then the database closes.
  const closers: (() => Promise<void>)[] = [
    async () => database[Symbol.asyncDispose](),
    () => transport.close({ drainMs: 1_000 }),
    () => http.close(),
  ];
  stopWhenTold(closers);

  const onClose: Service['onClose'] = (close) => void closers.push(close);
  await setUp({ db, http, transport, onClose });
  await transport.start();
  const address = await http.listen({ host: '127.0.0.1', port: Number(variable('SHOP_HTTP_PORT')) });
  // The parent process waits for this message.
  process.send?.('ready');
  if (officeUrl !== undefined) await runOffice({ name, address, databaseUrl, officeUrl, transport, onClose });
}

/** Stops on a signal, and when the process that started this one is gone, however it went. */
function stopWhenTold(closers: (() => Promise<void>)[]): void {
  let stopping = false;
  const stop = (): void => {
    if (stopping) return;
    stopping = true;
    systemRuntime.setTimer(CLOSE_WITHIN_MS, () => process.exit(1));
    void (async () => {
      for (const close of closers.splice(0).reverse()) await close();
    })().then(
      () => process.exit(0),
      (error: unknown) => {
        console.error(error);
        process.exit(1);
      },
    );
  };
  process.on('SIGTERM', stop).on('SIGINT', stop).on('disconnect', stop);
  // The parent may have gone while this process was loading.
  if (process.send !== undefined && !process.connected) stop();
}

function variable(name: string): string {
  const value = process.env[name];
  if (value === undefined || value === '') throw new Error(`${name} is not set; see src/lib/service.ts`);
  return value;
}

/** Reads `order=127.0.0.1:4201,inventory=127.0.0.1:4202,...`. */
function nodesOf(text: string): ReadonlyMap<string, string> {
  const nodes = new Map<string, string>();
  for (const part of text.split(',')) {
    const [node, address] = part.split('=');
    nodes.set(identifierOption('SHOP_NODES', node), identifierOption('SHOP_NODES', address));
  }
  for (const name of SERVICES) {
    if (!nodes.has(name)) throw new Error(`SHOP_NODES does not say where ${name} is: ${text}`);
  }
  return nodes;
}

function listenOn(nodes: ReadonlyMap<string, string>, name: ServiceName): { host: string; port: number } {
  const { hostname, port } = new URL(`tcp://${nodes.get(name) ?? ''}`);
  return { host: hostname, port: Number(port) };
}
