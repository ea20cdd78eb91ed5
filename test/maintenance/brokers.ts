// NATS, RabbitMQ, MQTT and Kafka.
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { promisify } from 'node:util';
import { jetstreamManager } from '@nats-io/jetstream';
import { connect as connectNats } from '@nats-io/transport-node';
import { kafkaBroker } from '@quorate/brokers/kafka';
import { freePorts, type Instance, startRabbitmqCluster } from '@quorate/testing';
import { connect as connectAmqp } from 'amqplib';
import { connect as connectMqtt, connectAsync } from 'mqtt';
import { realKafka } from '../../packages/brokers/test/clusters/real-kafka.js';
import { operatorOf, variantOf, VARIANTS } from '../../packages/brokers/test/integration/kafka-variants.js';
import { row as brokerRow } from '../integration/silence/brokers.js';
import type { Row, Site } from '../silence/row.js';
import { addressOf, printedFor, printedOptions } from './clients.js';
import type { Backend, Scenario, Setup } from './contract.js';
import { away, inTurn, LONG_MS } from './scenarios.js';
import { eventually, ownServer } from './servers.js';

const on = (server: string) => (row: Row) => row.server === server;
const isLink = ({ parts }: Row) => parts.includes('Transport');
/** A link knows only that its heartbeats stay away. */
const NO_HEARTBEATS = "delivered none of this node's heartbeats";

/** Both sides of a row get such a client. */
function setupOf(name: string, create: (row: Row, ...given: never[]) => unknown): Setup {
  return {
    name,
    place(row) {
      const address = () => addressOf((...given) => create(row, ...given));
      return { url: address(), directUrl: address() };
    },
  };
}

function natsSetups(members: readonly Instance[], defer: Site['defer']): Setup[] {
  const withOptions = (name: string, options: object) =>
    setupOf(name, async () => {
      const connection = await connectNats({ servers: members.map(({ url }) => url), ...options });
      defer(() => connection.close());
      return connection;
    });
  return [
    withOptions('manual', printedOptions('NATS')),
    withOptions('production', { maxReconnectAttempts: -1, waitOnFirstConnect: true, pingInterval: 20_000 }),
    { ...withOptions('defaults', {}), givesUp: /closed for good.*maxReconnectAttempts: -1/ },
  ];
}

/** The client gives up after ten attempts, two seconds apart. */
const natsAway = (server: Instance): Scenario =>
  away([server], new RegExp(`not connected to NATS|${NO_HEARTBEATS}`), 23_000);

function nats(name: string, scenariosOf: (server: Instance) => Scenario[]): Backend {
  return {
    name,
    takes: on('nats'),
    async start(defer) {
      const server = await ownServer('nats', defer);
      return { setups: natsSetups([server], defer), scenarios: scenariosOf(server) };
    },
  };
}

const withoutJetStream = (server: Instance): Scenario => ({
  name: 'JetStream is off',
  async run({ outlast }) {
    await server.reload({ settings: { jetstream: 'disabled' } });
    await outlast(LONG_MS, { cause: /jetstream is (?:not enabled|off)/i });
    await server.reload({});
  },
});

const natsCluster: Backend = {
  name: 'nats cluster',
  takes: on('nats'),
  async start(defer) {
    const ports = await freePorts(3);
    const routes = ports.map((port) => `"nats://127.0.0.1:${port}"`).join();
    const settingsOf = (port: number) => ({
      server_name: `n${port}`,
      cluster: `{ name: test, listen: "127.0.0.1:${port}", routes: [${routes}] }`,
    });
    const members = await Promise.all(ports.map((port) => ownServer('nats', defer, settingsOf(port))));
    const operator = await connectNats({ servers: members.map(({ url }) => url) });
    const probe = { name: 'probe', subjects: ['probe'], num_replicas: 3 };
    await eventually(async () => (await jetstreamManager(operator)).streams.add(probe));
    await operator.close();
    return { setups: natsSetups(members, defer), scenarios: [inTurn(members)] };
  },
};

function rabbitmqSetups(members: readonly Instance[]): Setup[] {
  let attempts = 0;
  const next = () => members[attempts++ % members.length]?.url ?? '';
  const [query = ''] = printedFor('amqplib');
  const recovery = { initialDelay: 200, maxDelay: 5_000, maxRetries: Infinity };
  return [
    setupOf('manual', (row) => connectAmqp(next() + query, isLink(row) ? { noDelay: true } : {})),
    setupOf('production', () => connectAmqp(`${next()}?heartbeat=10`, { keepAlive: true, recovery })),
  ];
}

/** Sets the share of the memory above which a server of the test's own raises its alarm. */
function allowMemory({ pid }: Instance, share: string): Promise<unknown> {
  const own = readFileSync(`/proc/${pid}/environ`, 'utf8').split('\0');
  const variables = own.filter((one) => /^(?:PATH|HOME|RABBITMQ_NODENAME|ERL_EPMD_\w+)=/.test(one));
  const calm = 'RABBITMQ_CTL_ERL_ARGS=+S 1 +sbwt none +sbwtdcpu none +sbwtdio none';
  return promisify(execFile)('env', [
    ...variables,
    calm,
    'rabbitmqctl',
    'set_vm_memory_high_watermark',
    share,
  ]);
}

const alarm = (server: Instance, ms: number): Scenario => ({
  name: 'memory alarm',
  async run({ outlast }) {
    await allowMemory(server, '0');
    await outlast(ms, {
      cause: /alarm.*low on memory/,
      spares: (row) => !isLink(row) && row.parts[0] !== 'Broker',
    });
    await allowMemory(server, '0.4');
  },
});

function rabbitmq(name: string, scenariosOf: (server: Instance) => Scenario[]): Backend {
  return {
    name,
    takes: on('rabbitmq'),
    async start(defer) {
      const server = await ownServer('rabbitmq', defer);
      return { setups: rabbitmqSetups([server]), scenarios: scenariosOf(server) };
    },
  };
}

const rabbitmqCluster: Backend = {
  name: 'rabbitmq cluster',
  takes: on('rabbitmq'),
  async start(defer) {
    const members = await startRabbitmqCluster(3);
    defer(() => Promise.all(members.map((member) => member.stop())));
    return { setups: rabbitmqSetups(members), scenarios: [inTurn(members)] };
  },
};

const mqtt: Backend = {
  name: 'mqtt',
  takes: on('mqtt'),
  async start(defer) {
    const server = await ownServer('mqtt', defer, { persistence: 'true', max_queued_messages: '0' });
    // The broker passes options of its own, and a link takes a client that is connected.
    const withOptions = (name: string, forLinks: object, forBrokers: object) =>
      setupOf(name, (row, given: object) =>
        isLink(row)
          ? connectAsync(server.url, forLinks)
          : connectMqtt(server.url, { ...forBrokers, ...given }),
      );
    const production = { reconnectPeriod: 1_000, connectTimeout: 30_000, reconnectOnConnackError: true };
    return {
      setups: [
        withOptions('manual', printedOptions('mqtt'), {}),
        withOptions('production', production, production),
      ],
      scenarios: [away([server], new RegExp(`ECONNREFUSED|${NO_HEARTBEATS}`))],
    };
  },
};

/** The rows of the matrix lead all sockets of Kafka to one address, so these have clients of their own. */
function kafka(): Backend {
  const rows = VARIANTS.flatMap((variant) =>
    (['publisher', 'subscriber'] as const).map((side) => ({
      ...brokerRow('kafka', side, false, (_site, url, { onError }) => {
        const { brokers, ...settings } = JSON.parse(url) as { brokers: string[] };
        // The default deadline outlasts the client's own attempts, whose error names the cause.
        return kafkaBroker(variantOf(variant, brokers, settings), { onError });
      }),
      backend: variant,
    })),
  );
  return {
    name: 'kafka',
    rows,
    takes: () => true,
    async start(defer) {
      const cluster = await realKafka();
      defer(() => cluster[Symbol.asyncDispose]());
      const operator = await operatorOf(cluster.brokers);
      defer(() => operator[Symbol.asyncDispose]());
      const withOptions = (setup: string, options: object): Setup => ({
        name: setup,
        async place(_row, topic) {
          for (const one of [topic, `${topic}.dead`]) await operator.create(one, 2);
          const url = JSON.stringify({ brokers: cluster.brokers, ...options });
          return { url, directUrl: url };
        },
      });
      return {
        setups: [withOptions('manual', printedOptions('Kafka')), withOptions('defaults', {})],
        scenarios: [away(cluster.nodes, /ECONNREFUSED|Connection|transport failure/)],
      };
    },
  };
}

/** The part that CI runs. */
export const SHORT: readonly Backend[] = [
  nats('nats, short', (server) => [natsAway(server)]),
  rabbitmq('rabbitmq, short', (server) => [alarm(server, 1_000)]),
];

export const BROKERS: readonly Backend[] = [
  nats('nats', (server) => [withoutJetStream(server), natsAway(server)]),
  natsCluster,
  rabbitmq('rabbitmq', (server) => [
    alarm(server, LONG_MS),
    away([server], new RegExp(`ECONNREFUSED|RabbitMQ does not answer|${NO_HEARTBEATS}`)),
  ]),
  rabbitmqCluster,
  mqtt,
  kafka(),
];
