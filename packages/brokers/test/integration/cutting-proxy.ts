import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';

/** A way to a server whose connections can be cut at any moment. `cutsHere` is asked before each packet is passed on. */
export async function cuttingProxy(url: string, cutsHere = (): boolean => false) {
  const { hostname: host, port } = new URL(url);
  const sockets = new Set<Socket>();
  const clients = new WeakSet<Socket>();
  const server = createServer({ noDelay: true }, (near) => {
    const far = connect({ host, port: Number(port), noDelay: true });
    clients.add(near);
    for (const socket of [near, far]) {
      sockets.add(socket);
      socket.on('error', () => undefined);
      socket.on('data', () => {
        if (cutsHere()) for (const end of [near, far]) end.destroy();
      });
      socket.on('close', () => {
        sockets.delete(socket);
        near.destroy();
        far.destroy();
      });
    }
    near.pipe(far);
    far.pipe(near);
  });
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  const own = new URL(url);
  own.port = String((server.address() as AddressInfo).port);
  const cut = (): void => {
    for (const socket of sockets) socket.resetAndDestroy();
  };
  return {
    url: own.href,
    cut,
    /** Holds back what the server sends on the connections that are open now, until the returned function is called. */
    holdAnswers(): () => void {
      const held = [...sockets].filter((socket) => clients.has(socket));
      for (const socket of held) socket.cork();
      return () => {
        for (const socket of held) socket.uncork();
      };
    },
    async close(): Promise<void> {
      cut();
      server.close();
      await once(server, 'close');
    },
  };
}
