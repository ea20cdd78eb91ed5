import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import type { Duplex } from 'node:stream';

/** A TCP proxy on loopback: the one address of a managed database, whichever server is its primary. */
export interface Proxy extends AsyncDisposable {
  readonly port: number;
  /** Ends all connections, and leads new ones to this port. Without a port it ends new ones, too. */
  leadTo(port: number | undefined): void;
}

/** With `line`, each direction of a connection passes through a stream that it returns. */
export async function startProxy(firstPort: number, line?: () => Duplex): Promise<Proxy> {
  let target: number | undefined = firstPort;
  const sockets = new Set<Socket>();
  const forward = (from: Socket, to: Socket): void => {
    sockets.add(from);
    from.on('error', () => undefined);
    (line === undefined ? from : from.pipe(line())).pipe(to);
    from.on('close', () => {
      sockets.delete(from);
      to.destroySoon();
    });
  };
  const listener = createServer({ noDelay: true }, (client) => {
    if (target === undefined) {
      client.destroy();
      return;
    }
    const server = connect({ host: '127.0.0.1', port: target, noDelay: true });
    forward(client, server);
    forward(server, client);
  }).listen(0, '127.0.0.1');
  await once(listener, 'listening');

  function leadTo(port: number | undefined): void {
    target = port;
    for (const socket of sockets) socket.destroy();
  }
  return {
    port: (listener.address() as AddressInfo).port,
    leadTo,
    async [Symbol.asyncDispose]() {
      leadTo(undefined);
      await once(listener.close(), 'close');
    },
  };
}
