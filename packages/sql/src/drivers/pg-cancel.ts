import { Socket } from 'node:net';
import type { Runtime } from '@quorate/runtime';
import { settleWithin } from '@quorate/runtime/internal';

/** Where a client of `pg` is connected to, and the secret that lets others cancel its statement. */
interface Cancellable {
  readonly host: string;
  readonly port: number;
  readonly processID: number;
  readonly secretKey: number;
}

const CANCEL_REQUEST_CODE = 80_877_102;
const GIVE_UP_AFTER_MS = 10_000;
/** The wait for the server to take the request. It is short, because the client keeps its slot in the pool meanwhile. */
const TAKEN_WITHIN_MS = 500;

/**
 * Asks the server to cancel what a client has it do, so that a statement nobody waits for does not go on holding
 * its locks. Best effort, as the protocol has it: no answer comes, and a client that does not show its secret
 * (another driver, a proxy) is left alone. (PostgreSQL manual, 55.2.8 "Canceling Requests in Progress")
 *
 * Resolves when the server has taken the request, or soon anyway. Keep the client's connection open until then: a pooler such
 * as PgBouncer finds the server's session through it.
 */
export async function cancelStatement(
  client: object,
  runtime: Runtime,
  makeSocket = (): Socket => new Socket(),
): Promise<void> {
  if (!isCancellable(client)) return;
  const { host, port, processID, secretKey } = client;
  const request = Buffer.alloc(16);
  request.writeInt32BE(request.length, 0);
  request.writeInt32BE(CANCEL_REQUEST_CODE, 4);
  // Some drivers read these numbers with a sign, and some without.
  request.writeInt32BE(processID | 0, 8);
  request.writeInt32BE(secretKey | 0, 12);
  const socket = makeSocket();
  const give = (): void => {
    socket.destroy();
  };
  socket.on('error', give);
  if (host.startsWith('/')) socket.connect(`${host}/.s.PGSQL.${String(port)}`);
  else socket.connect(port, host);
  const limit = runtime.setTimer(GIVE_UP_AFTER_MS, give);
  socket.once('close', () => limit.cancel());
  // The server closes the connection. PgBouncer drops a request whose sender closes first.
  socket.on('data', () => undefined).once('connect', () => socket.write(request));
  (socket as Partial<Socket>).unref?.();
  await settleWithin(runtime, TAKEN_WITHIN_MS, new Promise((resolve) => socket.once('close', resolve)));
}

/** The members of a client and a pool of `pg` that tell the way to the server. */
interface Route extends Partial<Cancellable> {
  readonly connection?: { readonly stream?: unknown };
  readonly options?: { readonly stream?: unknown };
}

/**
 * {@link cancelStatement} for a client of `pg`. Its `host` may be a default that it does not use, or a name of several servers. So
 * the request takes the pool's own kind of stream, or goes to the peer of the client's socket, or is not sent. Never rejects.
 */
export async function cancelStatementOf(
  client: object,
  pool: object | undefined,
  runtime: Runtime,
): Promise<void> {
  const { connection, host, processID, secretKey } = client as Route;
  const { options } = (pool ?? {}) as Route;
  const [makeStream, socket] = [options?.stream, connection?.stream];
  if (typeof makeStream === 'function') {
    const makeSocket = (): Socket => Reflect.apply(makeStream, undefined, [options]) as Socket;
    await cancelStatement(client, runtime, makeSocket).catch(() => undefined);
  } else if (socket instanceof Socket) {
    const peer = { host: socket.remoteAddress, port: socket.remotePort, processID, secretKey };
    const isLocal = peer.host === undefined && host?.startsWith('/') === true;
    await cancelStatement(isLocal ? client : peer, runtime);
  }
}

function isCancellable(client: object): client is Cancellable {
  const { host, port, processID, secretKey } = client as Partial<Record<keyof Cancellable, unknown>>;
  return (
    typeof host === 'string' &&
    typeof port === 'number' &&
    typeof processID === 'number' &&
    typeof secretKey === 'number'
  );
}
