import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { loadPeers } from '@quorate/testing/bench';
import type { BrokerName } from '../../test/integration/brokers.js';
import { type Client, type Contender, TEXT } from './contender.js';
import { PEERS } from './peers.js';

/** The parts of Nest and RxJS that are used. */
interface Options {
  readonly transport: number;
  readonly options: object;
}
interface Observable {
  subscribe(): void;
}
interface ClientProxy extends Record<'send' | 'emit', (pattern: string, data: string) => Observable> {
  connect(): Promise<unknown>;
}
const load = loadPeers(PEERS.nest);
const { Controller, Module } = load('@nestjs/common') as Record<
  'Controller' | 'Module',
  (options?: object) => ClassDecorator
>;
const { NestFactory } = load('@nestjs/core') as {
  NestFactory: {
    createMicroservice(module: object, options: object): Promise<{ listen(): Promise<unknown> }>;
  };
};
const { ClientProxyFactory, EventPattern, MessagePattern, Transport } = load('@nestjs/microservices') as {
  ClientProxyFactory: { create(options: Options): ClientProxy };
  EventPattern: (pattern: string) => MethodDecorator;
  MessagePattern: (pattern: string) => MethodDecorator;
  Transport: Record<'TCP' | 'REDIS' | 'MQTT' | 'NATS' | 'RMQ', number>;
};
const { firstValueFrom, NEVER } = load('rxjs') as {
  firstValueFrom: (source: Observable, options?: object) => Promise<unknown>;
  NEVER: Observable;
};

/** A request that is never answered. */
const HOLD = 'hold';

let count = (): void => {};

/** Decorators are applied by hand: the benchmark's compiler does not emit the legacy ones. */
class EchoController {
  echo(text: string): string | Observable {
    return text === HOLD ? NEVER : text;
  }

  count(): void {
    count();
  }
}
function decorate(method: 'echo' | 'count', decorator: MethodDecorator): void {
  const descriptor = Object.getOwnPropertyDescriptor(EchoController.prototype, method);
  if (descriptor !== undefined) decorator(EchoController.prototype, method, descriptor);
}
decorate('echo', MessagePattern('echo'));
decorate('count', EventPattern('count'));
Controller()(EchoController);

class EchoModule {
  readonly description = 'the application';
}
Module({ controllers: [EchoController] })(EchoModule);

async function serve(options: Options, received: () => void): Promise<void> {
  count = received;
  const app = await NestFactory.createMicroservice(EchoModule, { ...options, logger: false });
  await app.listen();
}

async function connect(options: Options): Promise<Client> {
  const client = ClientProxyFactory.create(options);
  await client.connect();
  if (options.transport === Transport.MQTT) {
    // The client unsubscribes from its answers whenever no request is open; without this one, runs stalled under load.
    client.send('echo', HOLD).subscribe();
  }
  let batch = 0;
  let last: Promise<unknown> = Promise.resolve();
  return {
    request: () => firstValueFrom(client.send('echo', TEXT)),
    send: () => {
      last = firstValueFrom(client.emit('count', TEXT), { defaultValue: undefined });
      return ++batch % 64 !== 0;
    },
    ready: async () => {
      await last;
      await new Promise((resolve) => setImmediate(resolve));
    },
  };
}

const tcp = (port: number): Options => ({
  transport: Transport.TCP,
  options: { host: '127.0.0.1', port },
});

export const nest: Contender = {
  async serve(received) {
    const probe = createServer().listen(0, '127.0.0.1');
    await once(probe, 'listening');
    const { port } = probe.address() as AddressInfo;
    probe.close();
    await once(probe, 'close');
    await serve(tcp(port), received);
    return { port };
  },
  connect: (port) => connect(tcp(port)),
};

/** Its patterns are the names of the channels, so only one pair can be at work at a time. */
export const nestOver = (kind: BrokerName, url: string): Contender => {
  const { hostname: host, port } = new URL(url);
  const all: Record<BrokerName, Options> = {
    redis: { transport: Transport.REDIS, options: { host, port: Number(port) } },
    mqtt: { transport: Transport.MQTT, options: { url } },
    nats: { transport: Transport.NATS, options: { servers: [url] } },
    rabbitmq: {
      transport: Transport.RMQ,
      options: { urls: [url], queue: 'bench', queueOptions: { durable: false, autoDelete: true } },
    },
  };
  const options = all[kind];
  return {
    async serve(received) {
      await serve(options, received);
      return { port: 0 };
    },
    connect: () => connect(options),
  };
};
