import { connect } from 'node:net';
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
export async function cancelStatement(client: object, runtime: Runtime): Promise<void> {
  if (!isCancellable(client)) return;
  const { host, port, processID, secretKey } = client;
  const request = Buffer.alloc(16);
  request.writeInt32BE(request.length, 0);
  request.writeInt32BE(CANCEL_REQUEST_CODE, 4);
  // Some drivers read these numbers with a sign, and some without.
  request.writeInt32BE(processID | 0, 8);
  request.writeInt32BE(secretKey | 0, 12);
  const socket = host.startsWith('/') ? connect(`${host}/.s.PGSQL.${String(port)}`) : connect(port, host);
  const give = (): void => {
    socket.destroy();
  };
  socket.unref().setTimeout(GIVE_UP_AFTER_MS, give).on('error', give);
  // The server closes the connection. PgBouncer drops a request whose sender closes first.
  socket.resume().write(request);
  await settleWithin(runtime, TAKEN_WITHIN_MS, new Promise((resolve) => socket.once('close', resolve)));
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
