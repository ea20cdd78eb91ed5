// Apache's own server in KRaft mode: each node is a broker and a controller. It listens on 127.0.0.1 alone, and has no JMX port.
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { describeError, QuorateError, randomId, systemRuntime } from '@quorate/runtime';
import { isolated } from './api.js';
import { type Instance, type Startable, startInstance } from './instance.js';
import { mavenClassPath } from './maven.js';
import { freePorts } from './ports.js';
import { kafka } from './services/kafka.js';

const VERSION = '4.1.1';
const ARTIFACTS = [
  `org.apache.kafka:kafka_2.13:${VERSION}`,
  `org.apache.kafka:kafka-tools:${VERSION}`,
  'org.slf4j:slf4j-simple:1.7.36',
];
/** A small heap, and no optimising compiler, parallel collection or check of bytecode, which a short life does not repay. */
const JVM_FLAGS = [
  '-Xms384m',
  '-Xmx384m',
  '-XX:+UseSerialGC',
  '-XX:TieredStopAtLevel=1',
  '-XX:-UsePerfData',
  '-XX:+UnlockDiagnosticVMOptions',
  '-XX:-BytecodeVerificationRemote',
  '-XX:-PrintWarnings',
  '-Dorg.slf4j.simpleLogger.defaultLogLevel=warn',
];
const run = promisify(execFile);

type Settings = Readonly<Record<string, string>>;

/** Options of {@link startKafka}. */
export interface KafkaOptions {
  /**
   * With three, each partition has three replicas, of which two must be in sync.
   * @defaultValue 1
   */
  readonly nodes?: 1 | 3;
  /** Settings of each node, by name. */
  readonly settings?: Settings;
  /** Passwords by user, for SASL/PLAIN on `saslBrokers`. A user may do only what an ACL allows. */
  readonly accounts?: Settings;
}

/** A Kafka of the caller's own. It ends with this process at the latest. */
export interface KafkaCluster extends AsyncDisposable {
  /** Whether this is librdkafka's mock cluster: one node without a disk, settings, accounts or tools. */
  readonly isMock: boolean;
  /** The nodes, each at the index of its id. */
  readonly nodes: readonly Instance[];
  /** The addresses for clients without an account, which may do everything. */
  readonly brokers: string[];
  /** The addresses for the `accounts`. */
  readonly saslBrokers: string[];
  /** Runs a class of `org.apache.kafka.tools`, such as `consumer.ConsoleConsumer`, and returns its output. */
  readonly tool: (name: string, ...args: string[]) => Promise<string>;
}

/** Starts Apache Kafka. Where Java 17 or the jars cannot be had, it says so and starts the mock cluster. */
export async function startKafka(options: KafkaOptions = {}): Promise<KafkaCluster> {
  const { nodes: size = 1, accounts } = options;
  const java = await javaArguments();
  if (java === undefined) {
    const tool = (): Promise<string> =>
      Promise.reject(new QuorateError('SERVICE_UNAVAILABLE', 'the mock cluster has no tools'));
    return { ...clusterOf([await isolated('kafka')]), isMock: true, saslBrokers: [], tool };
  }
  const clusterId = `q${randomId(systemRuntime).replaceAll(/\W/g, '').slice(0, 20)}A`;
  const controllers = (await freePorts(size)).map((port) => kafka.url(port));
  const saslBrokers = (await freePorts(accounts === undefined ? 0 : size)).map((port) => kafka.url(port));
  const start = (controller: string, id: number): Promise<Instance> => {
    const plan: Startable['plan'] = ({ program: command, folder, ports: [port] }) => {
      const sasl = saslBrokers[id] === undefined ? '' : `,SASL_PLAINTEXT://${saslBrokers[id]}`;
      const settings = {
        'node.id': String(id),
        'log.dirs': join(folder, 'data'),
        listeners: `PLAINTEXT://${kafka.url(port)},CONTROLLER://${controller}${sasl}`,
        ...clusterSettings(controllers),
        ...(accounts && accountSettings(accounts)),
        ...options.settings,
      };
      const file = join(folder, 'server.properties');
      return {
        files: {
          'server.properties': Object.entries(settings)
            .map((entry) => `${entry.join('=')}\n`)
            .join(''),
        },
        initialise: [
          { command, args: [...java, 'kafka.tools.StorageTool', 'format', '-t', clusterId, '-c', file] },
        ],
        run: { command, args: [...java, 'kafka.Kafka', file] },
      };
    };
    const probe = (url: string): Promise<string> => kafka.probe(url).then(() => VERSION);
    return startInstance(
      { ...kafka, plan, probe },
      { kind: 'program', origin: 'Maven Central', program: 'java' },
    );
  };
  // No node answers before a majority of them runs.
  const cluster = clusterOf(await Promise.all(controllers.map(start)));
  const tool: KafkaCluster['tool'] = async (name, ...args) => {
    const all = [
      ...java,
      `org.apache.kafka.tools.${name}`,
      '--bootstrap-server',
      cluster.brokers.join(),
      ...args,
    ];
    return (await run('java', all, { maxBuffer: 2 ** 28, timeout: 240_000 })).stdout;
  };
  return { ...cluster, isMock: false, saslBrokers, tool };
}

/** Whether {@link startKafka} starts Apache Kafka and not the mock. The first call on a machine fetches the jars. */
export async function hasApacheKafka(): Promise<boolean> {
  return (await javaArguments()) !== undefined;
}

async function javaArguments(): Promise<string[] | undefined> {
  try {
    const { stdout } = await run('java', ['--version']);
    if (Number(/\d+/.exec(stdout)?.[0]) < 17) throw new Error(`this is ${stdout}`);
    return [...JVM_FLAGS, '-cp', await mavenClassPath(ARTIFACTS)];
  } catch (error) {
    console.error(
      `[services] using librdkafka's mock cluster, since Kafka needs Java 17 and Maven: ${describeError(error)}`,
    );
    return undefined;
  }
}

function clusterOf(nodes: readonly Instance[]): Pick<KafkaCluster, 'nodes' | 'brokers'> & AsyncDisposable {
  return {
    nodes,
    brokers: nodes.map(({ url }) => url),
    async [Symbol.asyncDispose]() {
      for (const node of nodes) {
        // An orderly end waits for a majority, which the last nodes do not have.
        if (node.isRunning) await node.kill();
        await node.stop();
      }
    },
  };
}

function clusterSettings(controllers: readonly string[]): Settings {
  const [replicas, inSync] = [String(controllers.length), String(Math.min(2, controllers.length))];
  return {
    'process.roles': 'broker,controller',
    'controller.quorum.voters': controllers.map((address, id) => `${id}@${address}`).join(),
    'controller.listener.names': 'CONTROLLER',
    'listener.security.protocol.map':
      'CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT',
    'num.partitions': '4',
    'default.replication.factor': replicas,
    'min.insync.replicas': inSync,
    'offsets.topic.num.partitions': '1',
    'offsets.topic.replication.factor': replicas,
    'transaction.state.log.num.partitions': '1',
    'transaction.state.log.replication.factor': replicas,
    'transaction.state.log.min.isr': inSync,
    'group.initial.rebalance.delay.ms': '0',
    'log.cleaner.dedupe.buffer.size': String(2 ** 22),
    // A node ends itself after this time, which a busy machine may need.
    'initial.broker.registration.timeout.ms': '240000',
  };
}

function accountSettings(accounts: Settings): Settings {
  const users = Object.entries(accounts).map(([user, password]) => `user_${user}="${password}"`);
  return {
    'sasl.enabled.mechanisms': 'PLAIN',
    'listener.name.sasl_plaintext.plain.sasl.jaas.config': `org.apache.kafka.common.security.plain.PlainLoginModule required ${users.join(' ')};`,
    'authorizer.class.name': 'org.apache.kafka.metadata.authorizer.StandardAuthorizer',
    'super.users': 'User:ANONYMOUS',
  };
}
