import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { loadPeers } from '@quorate/testing/bench';
import { type Client, type Contender, TEXT } from './contender.js';
import { PEERS } from './peers.js';

type Transporter = string | { readonly type: string; readonly options: object };

/** The part of moleculer's `ServiceBroker` that is used. */
interface Broker {
  createService(schema: object): void;
  start(): Promise<void>;
  waitForServices(name: string, timeoutMs: number): Promise<void>;
  call(action: string, params: object): Promise<unknown>;
  emit(event: string, params: object): Promise<unknown>;
}
const { ServiceBroker } = loadPeers(PEERS.moleculer)('moleculer') as {
  ServiceBroker: new (options: object) => Broker;
};

function broker(nodeID: string, namespace: string, transporter: Transporter): Broker {
  return new ServiceBroker({ nodeID, namespace, logger: false, metrics: false, tracing: false, transporter });
}

/** As its documentation sets it up, with the discovery by UDP left out, since the addresses are known. */
const tcp = (port: number | null, urls: string[]): Transporter => ({
  type: 'TCP',
  options: { udpDiscovery: false, port, urls },
});

async function freePort(): Promise<number> {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  server.close();
  await once(server, 'close');
  return port;
}

async function serve(server: Broker, received: () => void): Promise<void> {
  server.createService({
    name: 'bench',
    actions: { echo: ({ params }: { params: { text: string } }) => params.text },
    events: { 'bench.count': () => received() },
  });
  await server.start();
}

async function connect(client: Broker): Promise<Client> {
  await client.start();
  await client.waitForServices('bench', 60_000);
  let batch = 0;
  return {
    request: () => client.call('bench.echo', { text: TEXT }),
    send: () => {
      void client.emit('bench.count', { text: TEXT });
      return ++batch % 64 !== 0;
    },
    // It has no back pressure: give it turns of the event loop, as a careful user would.
    ready: () => new Promise((resolve) => setImmediate(resolve)),
  };
}

export const moleculer: Contender = {
  async serve(received) {
    const port = await freePort();
    await serve(broker('server', '', tcp(port, [])), received);
    return { port };
  },
  connect: (port) => connect(broker('client', '', tcp(null, [`tcp://127.0.0.1:${port}/server`]))),
};

/** By default it takes one request at a time from RabbitMQ. */
const over = (url: string): Transporter =>
  url.startsWith('amqp:')
    ? { type: 'AMQP', options: { url, prefetch: 64, socketOptions: { noDelay: true } } }
    : url;

export const moleculerOver = (url: string): Contender => ({
  async serve(received) {
    await serve(broker('server', String(process.pid), over(url)), received);
    return { port: process.pid };
  },
  connect: (port) => connect(broker('client', String(port), over(url))),
});
