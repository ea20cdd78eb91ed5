import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { pipeline } from 'node:stream';
import type { Site } from '../silence/row.js';

/** The address of a managed server. After a switchover it leads new connections to the new primary, and leaves the old ones alone. */
export async function frontOf(first: { readonly port: number }, defer: Site['defer']) {
  let target = first;
  const sockets = new Set<Socket>();
  const listener = createServer({ noDelay: true }, (near) => {
    sockets.add(near);
    const far = connect({ host: '127.0.0.1', port: target.port, noDelay: true });
    pipeline(near, far, near, () => sockets.delete(near));
  }).listen(0, '127.0.0.1');
  await once(listener, 'listening');
  defer(() => {
    listener.close();
    for (const socket of sockets) socket.destroy();
  });
  return {
    port: (listener.address() as AddressInfo).port,
    leadTo: (server: { readonly port: number }) => void (target = server),
  };
}
