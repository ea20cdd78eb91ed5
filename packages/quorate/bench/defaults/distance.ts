/** A database in another zone: a proxy on loopback that holds each answer back. */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { systemRuntime } from '@quorate/runtime';

/** Returns an address of the same server, at which each round trip takes at least `delayMs` more. The proxy ends with the process. */
export async function atDistance(url: string, delayMs: number): Promise<string> {
  const { hostname: host, port } = new URL(url);
  const proxy = createServer({ noDelay: true }, (client) => {
    const server = connect({ host, port: Number(port), noDelay: true });
    // Timers may overtake each other, so each one sends the oldest answer. `undefined` is the end.
    const answers: (Buffer | undefined)[] = [];
    const delay = (answer?: Buffer): void => {
      answers.push(answer);
      systemRuntime.setTimer(delayMs, () => {
        const oldest = answers.shift();
        if (oldest === undefined) client.end();
        else client.write(oldest);
      });
    };
    client.on('error', () => server.destroy()).pipe(server);
    server
      .on('error', () => client.destroy())
      .on('data', delay)
      .on('end', delay);
  });
  await once(proxy.listen(0, '127.0.0.1').unref(), 'listening');
  return Object.assign(new URL(url), { port: String((proxy.address() as AddressInfo).port) }).href;
}
