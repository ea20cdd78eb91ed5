// The cost of a registry of 10,000 instances for one node that follows it, by broadcast, beside moleculer's registry. Each
// instance sends a heartbeat every 5 s. One real instance of each kind registers, and its messages are replayed under
// 10,000 names over a network in memory: the CPU is that of receiving, the bytes are those of the payloads.
import type { EventEmitter } from 'node:events';
import { openNaming } from '@quorate/config-and-naming';
import { broadcastBackend } from '@quorate/config-and-naming/broadcast';
import { createHlc, formatHlc } from '@quorate/logical-clocks';
import { deferred, sleep, systemRuntime as runtime } from '@quorate/runtime';
import { loadPeers, readable, reportTable } from '@quorate/testing/bench';
import { createMemoryNetwork, createTransport } from '@quorate/transport';

const INSTANCES = Number(process.argv[2] ?? 10_000);
const HEARTBEAT_MS = 5_000;
const NAME = 'the-real-instance';

interface Contender {
  join(id: string): unknown;
  /** Sends a heartbeat, and returns its size in bytes. */
  beat(id: string): number;
  living(): number;
  close(): Promise<unknown>;
}

async function quorate(): Promise<Contender> {
  const network = createMemoryNetwork();
  const [fleet, observer] = [
    createTransport(network.link('fleet')),
    createTransport(network.link('observer')),
  ];
  const real = broadcastBackend(fleet, { channel: 'sample', startMs: 0 });
  const backend = broadcastBackend(observer, { startMs: 0 });
  const sample = deferred<string>();
  observer.subscribe('sample', ({ body }) => {
    if (Buffer.from(body).includes(NAME)) sample.resolve(Buffer.from(body).toString());
  });
  await Promise.all([fleet.start(), observer.start()]);
  await using instance = await openNaming({ backend: real });
  await instance.register('stock', { id: NAME, address: 'http://10.0.0.7:3000' });
  const [head = '', middle = '', tail = ''] = (await sample.promise).split(
    new RegExp(`${NAME}|(?<="at":")[^"]+`),
  );
  const naming = await openNaming({ backend });
  const clock = createHlc({ node: 'fleet', runtime });
  const beat = (id: string): number => {
    const body = Buffer.from(head + id + middle + formatHlc(clock.now()) + tail);
    fleet.send('observer', 'quorate-config', body);
    return body.length;
  };
  return {
    join: beat,
    beat,
    living: () => naming.lookup('stock').filter(({ confirmed }) => confirmed).length,
    close: () => Promise.all([naming, real, backend, fleet, observer].map((one) => one.close())),
  };
}

/** The part of moleculer's `ServiceBroker` that is used. */
interface Broker {
  readonly transit: { readonly tx: { readonly bus: EventEmitter } };
  readonly registry: {
    readonly discoverer: { sendHeartbeat(): Promise<void> };
    getServiceList(options: object): unknown[];
  };
  createService(schema: object): void;
  start(): Promise<void>;
  stop(): Promise<void>;
}

async function moleculer(): Promise<Contender> {
  const load = loadPeers({ moleculer: '0.15.2' });
  const { ServiceBroker } = load('moleculer') as { ServiceBroker: new (options: object) => Broker };
  const options = {
    logger: false,
    transporter: 'Fake',
    internalServices: false,
    heartbeatInterval: 5,
    heartbeatTimeout: 15,
  };
  const real = new ServiceBroker({ ...options, nodeID: NAME });
  const { bus } = real.transit.tx;
  const samples = { 'MOL.INFO': '', 'MOL.HEARTBEAT': '' };
  for (const topic of ['MOL.INFO', 'MOL.HEARTBEAT'] as const)
    bus.on(topic, (body: Buffer) => (samples[topic] = body.toString()));
  real.createService({ name: 'stock' });
  await real.start();
  while (!samples['MOL.INFO'].includes('stock')) await sleep(runtime, 20);
  await real.registry.discoverer.sendHeartbeat();
  const recorded = { ...samples };
  await real.stop();
  bus.removeAllListeners();
  const observer = new ServiceBroker({ ...options, nodeID: 'observer' });
  await observer.start();
  const replay = (topic: keyof typeof samples) => (id: string) => {
    const body = Buffer.from(recorded[topic].replace(NAME, id));
    observer.transit.tx.bus.emit(topic, body);
    return body.length;
  };
  return {
    join: replay('MOL.INFO'),
    beat: replay('MOL.HEARTBEAT'),
    living: () => observer.registry.getServiceList({ onlyAvailable: true }).length,
    close: () => observer.stop(),
  };
}

/** Calls `send` for each instance, spread over the time between two heartbeats. Returns the CPU time in milliseconds. */
async function round(send: (id: string) => unknown): Promise<number> {
  const [beganMs, before] = [runtime.monotonic(), process.cpuUsage()];
  for (let sent = 0; sent < INSTANCES;) {
    await sleep(runtime, 20);
    const due = Math.min(1, (runtime.monotonic() - beganMs) / HEARTBEAT_MS) * INSTANCES;
    while (sent < due) send(`stock-${String(sent++)}`);
  }
  const { user, system } = process.cpuUsage(before);
  return (user + system) / 1_000;
}

async function measure(start: () => Promise<Contender>): Promise<Readonly<Record<string, number>>> {
  const contender = await start();
  const joinMs = await round((id) => contender.join(id));
  await round((id) => contender.beat(id));
  let [bytes, cpuMs] = [0, 0];
  // By now an instance whose heartbeats were ignored has expired.
  for (let count = 0; count < 2; count++) cpuMs += await round((id) => (bytes += contender.beat(id)));
  if (contender.living() !== INSTANCES)
    throw new Error(`${start.name} knows ${String(contender.living())} instances`);
  await contender.close();
  const seconds = (2 * HEARTBEAT_MS) / 1_000;
  return {
    'ms of CPU for all to join': joinMs,
    'ms of CPU a second': cpuMs / seconds,
    'bytes a second': bytes / seconds,
  };
}

const awake = runtime.setTimer(600_000, () => undefined, { keepAlive: true });
const [own, other] = [await measure(quorate), await measure(moleculer)];
awake.cancel();
reportTable(
  `A registry of ${readable(INSTANCES)} instances`,
  Object.fromEntries(
    Object.entries(own).map(([unit, value]) => {
      const beside = other[unit] ?? Number.NaN;
      return [
        unit,
        {
          quorate: readable(value),
          moleculer: readable(beside),
          'moleculer ÷ quorate': (beside / value).toFixed(2),
        },
      ];
    }),
  ),
);
