/** Relays on loopback that count round trips, or make them as long as on a network. */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { Worker } from 'node:worker_threads';

/** A relay to a server. Disposing it ends its connections. */
export interface TcpRelay extends AsyncDisposable {
  /** The server's address, through the relay. */
  readonly url: string;
}

/** A relay that counts. */
export interface CountingRelay extends TcpRelay {
  /** How often the server began to answer, on all connections. */
  readonly trips: number;
}

/** Starts a relay that counts the round trips to the server at `url`. Requests that are sent together count once. */
export async function countingRelay(url: string): Promise<CountingRelay> {
  const target = new URL(url);
  const sockets = new Set<Socket>();
  let trips = 0;
  const listener = createServer({ noDelay: true }, (client) => {
    const server = connect({ host: target.hostname, port: Number(target.port), noDelay: true });
    let isAsked = false;
    client.on('data', () => (isAsked = true)).on('error', () => server.destroy());
    server.on('error', () => client.destroy());
    server.on('data', () => {
      if (isAsked) trips++;
      isAsked = false;
    });
    sockets.add(client).add(server);
    client.pipe(server).pipe(client);
  });
  await once(listener.listen(0, '127.0.0.1'), 'listening');
  return {
    url: through(url, (listener.address() as AddressInfo).port),
    get trips() {
      return trips;
    },
    async [Symbol.asyncDispose]() {
      for (const socket of sockets) socket.destroy();
      await once(listener.close(), 'close');
    },
  };
}

/**
 * Starts a relay that adds at least `delayMs` to each round trip to the server at `url`. It has a thread of its own, so a busy
 * client does not lengthen the delay.
 */
export async function delayingRelay(url: string, delayMs: number): Promise<TcpRelay> {
  const { hostname: host, port } = new URL(url);
  const worker = new Worker(new URL('delaying-relay.mjs', import.meta.url), {
    workerData: { host, port: Number(port), delayMs },
    execArgv: [],
  });
  const [own] = (await once(worker, 'message')) as [number];
  worker.unref();
  return {
    url: through(url, own),
    async [Symbol.asyncDispose]() {
      await worker.terminate();
    },
  };
}

function through(url: string, port: number): string {
  return Object.assign(new URL(url), { hostname: '127.0.0.1', port: String(port) }).href;
}
