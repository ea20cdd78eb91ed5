// @tier slow
import { type Runtime, systemRuntime } from '@quorate/runtime';
import { setImmediate } from 'node:timers/promises';
import { connect } from '@nats-io/transport-node';
import { type Bus, createBrokerLink, createTransport, type Transport, whenReady } from '@quorate/transport';
import { redisBus } from '@quorate/transport/redis';
import { Redis } from 'ioredis';
import { conformance, type ConformanceNetwork } from '@quorate/transport/conformance';
import { natsBus } from '@quorate/transport/nats';
import { websocketBus } from '@quorate/transport/websocket';
import { zeromqBus } from '@quorate/transport/zeromq';
import { freePorts, service } from '@quorate/testing';
import { describe, expect, it, onTestFinished } from 'vitest';
import { LIMIT_MS } from '../networks.js';
import { WebSocket } from 'ws';
import { Publisher, Subscriber } from 'zeromq';
import { readBusMessage } from '../../src/core/bus-message.js';
import { type BrokerName, brokers, type Connected } from './brokers.js';
import { type MeshName, meshes } from './meshes.js';
import { Proxy } from './tcp-proxy.js';

const NAMES = Object.keys(brokers) as BrokerName[];
const MESHES = Object.keys(meshes) as MeshName[];
const MAX_PAYLOAD = 64 * 1024;
const QUEUE_BYTES = 1024 * 1024;
const HEARTBEAT_MS = 250;
const ALL = ['namesake', 'lockedOut', 'onSameClient'] as const;
/** The buses of RabbitMQ open their own connections, and ZeroMQ has no credentials. */
const EXTRAS = {
  redis: ALL,
  nats: ALL,
  mqtt: ALL,
  rabbitmq: ['namesake'],
  websocket: ['lockedOut'],
  zeromq: [],
} as const;
let clusters = 0;

/**
 * A clock whose heartbeats wait up to five seconds for a medium that is slow, so that only a cut ends a session. `silent`
 * counts the heartbeats since the medium last brought something from each peer, whether or not a cut then lost it.
 */
function patient(silent: Map<string, number>): Runtime {
  return {
    ...systemRuntime,
    setTimer(delayMs, run, options) {
      if (delayMs !== HEARTBEAT_MS) return systemRuntime.setTimer(delayMs, run, options);
      let waits = 5_000 / HEARTBEAT_MS;
      const beat = (): void => {
        if (Math.max(...silent.values()) === 2 && waits-- > 0) {
          timer = systemRuntime.setTimer(delayMs, beat, options);
          return;
        }
        for (const [peer, beats] of silent) silent.set(peer, beats + 1);
        run();
      };
      let timer = systemRuntime.setTimer(delayMs, beat, options);
      return { cancel: () => timer.cancel() };
    },
  };
}

/** A bus that loses what the given nodes send. */
function filtered(bus: Bus, loses: (from: string) => boolean): Bus {
  return {
    maxBytes: bus.maxBytes,
    echoes: bus.echoes ?? false,
    start: (subjects, events) =>
      bus.start(subjects, {
        ...events,
        message: (bytes) => {
          if (!loses(readBusMessage(bytes).from)) events.message(bytes);
        },
      }),
    publish: (subject, message) => {
      bus.publish(subject, message);
    },
    close: () => bus.close(),
  };
}

/** A node's way to take part, and the connections that end when its machine stalls. */
interface Place extends Connected {
  readonly proxies: readonly Proxy[];
  /** Only without a broker. */
  readonly address?: string;
}

async function placesAtBroker(broker: BrokerName, count: number): Promise<Place[]> {
  const url = await service(broker);
  const { host } = new URL(url);
  return Promise.all(
    Array.from({ length: count }, async () => {
      const proxy = await Proxy.to(host);
      const client = await brokers[broker](url.replace(host, proxy.address));
      return { ...client, proxies: [proxy] };
    }),
  );
}

/** Every node connects to every other one, each through a proxy of its own. */
async function placesInMesh(mesh: MeshName, count: number): Promise<Place[]> {
  const nodes = await Promise.all(Array.from({ length: count }, async () => meshes[mesh]()));
  const pairs = nodes.flatMap((from) => nodes.filter((to) => to !== from).map((to) => ({ from, to })));
  const proxies = await Promise.all(
    pairs.map(async ({ from, to }) => ({ from, to, proxy: await Proxy.to(to.address) })),
  );
  return nodes.map((node) => {
    const outbound = proxies.flatMap(({ from, proxy }) => (from === node ? [proxy] : []));
    const inbound = proxies.flatMap(({ to, proxy }) => (to === node ? [proxy] : []));
    return {
      ...node.connect(outbound.map(({ address }) => address)),
      address: node.address,
      proxies: [...outbound, ...inbound],
    };
  });
}

async function network(name: BrokerName | MeshName, count: number): Promise<ConformanceNetwork> {
  const places = await (name in meshes
    ? placesInMesh(name as MeshName, count)
    : placesAtBroker(name as BrokerName, count));
  const clusterId = `conformance ${String(process.pid)} ${String(++clusters)}`;
  const cuts = new Set<string>();
  const nodes = places.map((place, index) => {
    const self = `n${String(index)}`;
    const silent = new Map<string, number>();
    return createTransport(
      createBrokerLink({
        self,
        clusterId,
        bus: filtered(place.bus, (from) => {
          if (from !== self) silent.set(from, 0);
          return cuts.has(`${from} ${self}`) || cuts.has(`${self} ${from}`);
        }),
        maxPayload: MAX_PAYLOAD,
        maxQueueBytes: QUEUE_BYTES,
        heartbeatMs: HEARTBEAT_MS,
        runtime: patient(silent),
      }),
    );
  });
  /** A further node, which is closed with the network. */
  const further = (self: string, bus: Bus): Transport => {
    const link = createBrokerLink({ self, clusterId, bus, heartbeatMs: HEARTBEAT_MS, onError() {} });
    const transport = createTransport(link);
    others.push(transport);
    return transport;
  };
  const others: Transport[] = [];
  const client = async (path = ''): Promise<Connected> => {
    const connected = await brokers[name as BrokerName]((await service(name as BrokerName)) + path);
    places.push({ ...connected, proxies: [] });
    return connected;
  };
  return {
    nodes,
    async namesake(node) {
      const { bus } = await client();
      let isDead = false;
      const mortal = {
        ...filtered(bus, () => isDead),
        publish: (subject: string, message: Uint8Array) => {
          if (!isDead) bus.publish(subject, message);
        },
      };
      return {
        transport: further(`n${String(node)}`, mortal),
        kill: () => Promise.resolve(void (isDead = true)),
      };
    },
    async lockedOut() {
      if (name === 'redis')
        return {
          transport: further('staging', (await client('/1')).bus),
          reason: /db=0.* db=1.*its own clusterId/,
        };
      if (name === 'websocket') {
        const peers = [() => new WebSocket(`ws://${places[0]?.address ?? ''}/elsewhere`)];
        return {
          transport: further('stranger', websocketBus({ peers })),
          reason: /Unexpected server response: 400/,
        };
      }
      const connected = await client();
      const transport = further('abandoned', connected.bus);
      await transport.start();
      await connected.end();
      return { transport, reason: name === 'nats' ? /maxReconnectAttempts/ : /reconnectPeriod/ };
    },
    async onSameClient() {
      const connected = await client();
      const leaving = further('leaving', connected.again?.() ?? connected.bus);
      return { staying: further('staying', connected.bus), leaving, noticedWithinMs: 4_000 };
    },
    queueBytes: QUEUE_BYTES,
    sever(a, b) {
      cuts.add(`n${String(a)} n${String(b)}`);
      return Promise.resolve();
    },
    restore(a, b) {
      cuts.delete(`n${String(a)} n${String(b)}`);
      return Promise.resolve();
    },
    stall(node) {
      for (const proxy of places[node]?.proxies ?? []) proxy.stall();
      return Promise.resolve();
    },
    resume(node) {
      for (const proxy of places[node]?.proxies ?? []) proxy.resume();
      return Promise.resolve();
    },
    async teardown() {
      for (const node of [...nodes, ...others]) await node.close({ drainMs: 0 });
      for (const place of places) await place.end();
      for (const proxy of new Set(places.flatMap(({ proxies }) => proxies)))
        await proxy[Symbol.asyncDispose]();
    },
  };
}

for (const medium of [...NAMES, ...MESHES]) {
  conformance({
    name: `a link over ${medium} conforms`,
    setup: (nodes) => network(medium, nodes),
    runner: { describe, it },
    timeoutMs: LIMIT_MS,
    extras: EXTRAS[medium],
    impossible: {
      connections: 'nodes share the connections to the broker',
      garbage: 'a message that nobody can be blamed for is dropped; see below',
      impostor: 'whoever may use the broker can claim any name',
    },
  });
}

it('a NATS connection that its owner drains loses the messages of the link, without an exception', async () => {
  const connection = await connect({ servers: await service('nats') });
  const bus = natsBus(connection);
  const drained = connection.drain();
  // @nats-io/nats-core 3 throws during the last round trip of a drain, while the connection still counts as open.
  while (!connection.isClosed()) {
    bus.publish('draining', Uint8Array.of(1));
    await setImmediate();
  }
  await drained;
});

describe('nodes without a broker', () => {
  // zeromq 6.8 postpones one send in 513 unless `sendTimeout` is 0, and throws EBUSY at the next.
  it.each(MESHES)('carry thousands of messages of one turn over %s', async (name) => {
    const [first, second] = [await meshes[name](), await meshes[name]()];
    const [sender, receiver] = [first.connect([]), second.connect([first.address])];
    const seen: string[] = [];
    const events = {
      message: (bytes: Uint8Array) => seen.push(String(Buffer.from(bytes))),
      up() {},
      down() {},
    };
    for (const [subject, node] of Object.entries({ sender, receiver })) {
      onTestFinished(() => node.bus.close().then(() => node.end()));
      await node.bus.start([subject], events);
    }
    await expect
      .poll(() => {
        sender.bus.publish('receiver', Buffer.from('hello'));
        return seen;
      })
      .toContain('hello');
    const sent = Array.from({ length: 2_000 }, (_, n) => String(n));
    for (const text of sent) sender.bus.publish('receiver', Buffer.from(text));
    await expect.poll(() => seen.filter((text) => text !== 'hello')).toEqual(sent);
  });

  it.each([
    ['sendHighWaterMark', { sendTimeout: 0 }],
    ['sendTimeout', { sendHighWaterMark: 0 }],
  ])('refuse a ZeroMQ publisher with the default %s', (option, options) => {
    const sockets = { publisher: new Publisher(options), subscriber: new Subscriber() };
    for (const socket of Object.values(sockets)) onTestFinished(() => socket.close());
    expect(() => zeromqBus(sockets)).toThrow(`publisher.${option}`);
  });

  it.each(MESHES)('find a node over %s that died and was started again at its address', async (name) => {
    const transport = (self: string, { bus }: Connected): Transport =>
      createTransport(createBrokerLink({ self, clusterId: 'restart', bus, heartbeatMs: 100 }));
    const [port] = await freePorts(1);
    const [first, second] = [await meshes[name](), await meshes[name](port)];
    // Every node can be given the same list, with itself in it.
    const addresses = [first.address, second.address];
    const living = first.connect(addresses);
    onTestFinished(() => living.end());
    const a = transport('a', living);
    onTestFinished(() => a.close({ drainMs: 0 }));
    const events: string[] = [];
    a.onPeer(({ type }) => events.push(type));
    await a.start();

    // ZeroMQ only carries messages from a publisher to those who connected to it; a WebSocket carries both directions.
    const back = name === 'zeromq' ? addresses : [];
    const dying = second.connect(back);
    const b = transport('b', dying);
    await b.start();
    await expect.poll(() => events).toEqual(['up']);
    await dying.end(); // its sockets end before it can say goodbye
    await expect.poll(() => events).toEqual(['up', 'down']);
    await b.close({ drainMs: 0 });

    const again = (await meshes[name](port)).connect(back);
    onTestFinished(() => again.end());
    const reborn = transport('b', again);
    onTestFinished(() => reborn.close({ drainMs: 0 }));
    reborn.respond('echo', ({ body }) => body);
    await reborn.start();
    await expect.poll(() => events).toEqual(['up', 'down', 'up']);
    const answer = await a.request('b', 'echo', Buffer.from('again'), { timeoutMs: 5_000 });
    expect(Buffer.from(answer).toString()).toBe('again');
  });
});

it('dials again after the function that opens a WebSocket has thrown', async () => {
  const far = await meshes.websocket();
  const served = far.connect([]);
  const sockets: WebSocket[] = [];
  let dials = 0;
  const dial = () => {
    if (++dials === 2) throw new Error('the token file is being replaced');
    const socket = new WebSocket(`ws://${far.address}/cluster`);
    sockets.push(socket);
    return socket;
  };
  await using stock = createTransport(createBrokerLink({ self: 'stock', clusterId: 'c', bus: served.bus }));
  await using orders = createTransport(
    createBrokerLink({ self: 'orders', clusterId: 'c', bus: websocketBus({ peers: [dial] }) }),
  );
  onTestFinished(() => served.end());
  await Promise.all([stock.start(), orders.start()]);
  await whenReady(orders, ['stock'], { timeoutMs: LIMIT_MS });
  sockets[0]?.terminate();
  await expect.poll(() => dials).toBe(3);
  await whenReady(orders, ['stock'], { timeoutMs: LIMIT_MS });
  await expect.poll(() => orders.health().status).toBe('working');
});

it('refuses a Redis client with another keyPrefix in the same cluster, unless that is meant', async () => {
  const url = await service('redis');
  const start = async (self: string, keyPrefix: string, acrossPrefixes = false) => {
    const redis = new Redis(url, { keyPrefix, lazyConnect: true });
    const bus = redisBus(redis, { acrossPrefixes });
    const transport = createTransport(
      createBrokerLink({ self, clusterId: `prefixes ${String(process.pid)}`, bus }),
    );
    onTestFinished(() => transport.close({ drainMs: 0 }));
    await transport.start();
    return transport;
  };
  await start('stock', 'production:');
  const orders = await start('orders', 'production:');
  await whenReady(orders, ['stock'], { timeoutMs: LIMIT_MS });
  const [before] = orders.peers();
  await expect(start('stock', 'staging:')).rejects.toThrow(/keyPrefix=production.*keyPrefix=staging/);
  await whenReady(await start('billing', 'billing:', true), ['orders'], { timeoutMs: LIMIT_MS });
  expect(orders.peers()[0]?.session).toBe(before?.session);
});
