import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { pipeline } from 'node:stream/promises';
import { promisify } from 'node:util';
import { eachFrame } from '../integration/kafka-proxy.js';

const HOST = '127.0.0.1';
/** A host and the upper half of its port. */
const ADDRESS = `${HOST}\0\0`;
/** Where a frame has its correlation id. */
const [REQUEST_ID_AT, ANSWER_ID_AT] = [8, 4];

/**
 * A proxy in front of a single node. Clients go to the address that the server names, so it writes its own port into the answers.
 * `change` may write into each request, and hold it back with a promise. `changeAnswer` may write into each answer,
 * and also gets its request.
 */
export async function kafkaFront(
  url: string,
  change?: (request: Buffer) => unknown,
  changeAnswer?: (answer: Buffer, request: Buffer | undefined) => void,
) {
  const sockets: Socket[] = [];
  const server = createServer({ noDelay: true }, (near) => {
    const asked = new Map<number, Buffer>();
    const requests = eachFrame(async (frame) => {
      await change?.(frame);
      asked.set(frame.readInt32BE(REQUEST_ID_AT), frame);
      return frame;
    });
    const answers = eachFrame((frame) => {
      for (let at = frame.indexOf(ADDRESS); at >= 0; at = frame.indexOf(ADDRESS, at + 1))
        frame.writeInt32BE(port, at + HOST.length);
      changeAnswer?.(frame, asked.get(frame.readInt32BE(ANSWER_ID_AT)));
      return Promise.resolve(frame);
    });
    const far = connect({ host: HOST, port: Number(url.split(':').at(-1)), noDelay: true });
    sockets.push(near, far);
    Promise.all([pipeline(near, requests, far), pipeline(far, answers, near)]).catch(() => {
      for (const socket of [near, far]) socket.destroy();
    });
  });
  await once(server.listen(0, HOST), 'listening');
  const { port } = server.address() as AddressInfo;
  const cut = (): void => {
    for (const socket of sockets.splice(0)) socket.destroy();
  };
  const close = (): Promise<void> => {
    server.close();
    cut();
    return Promise.resolve();
  };
  const countClients = promisify(server.getConnections.bind(server));
  return { url: `${HOST}:${port}`, cut, close, countClients };
}
