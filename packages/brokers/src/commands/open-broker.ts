// Opens the broker of a command, with the client of the project in which the command runs.
import { createRequire } from 'node:module';
import { join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import type { Broker } from '@quorate/brokers';
import type { JetStream } from '@quorate/brokers/nats';
import type { AmqpBrokerConnection } from '@quorate/brokers/rabbitmq';
import type { StreamsRedis } from '@quorate/brokers/redis';
import { InvalidOptionError } from '@quorate/runtime';
import { checkAddress, type CliOption, DATABASE_OPTIONS } from '@quorate/runtime/internal/cli';
import type { SqlDatabase } from '@quorate/sql';
import { openDatabase } from '@quorate/sql/internal/open-database';

/** The options that choose a broker. */
export const BROKER_OPTIONS: Readonly<Record<string, CliOption>> = {
  broker: {
    value: 'URL|FILE',
    kind: 'address',
    required: true,
    env: 'BROKER_URL',
    help: 'postgres://…, redis://…, nats://…, amqp://…, or a module that exports your `broker`',
  },
  prefix: { value: 'NAME', help: "the broker's prefix on Redis, stream on NATS or exchange on RabbitMQ" },
  namespace: { value: 'NAME', help: "the broker's namespace, if --broker is a URL" },
  schema: DATABASE_OPTIONS.schema,
};

/** The parts of the clients that are needed to connect. */
interface Clients {
  ioredis: { default: new (url: string, options: object) => StreamsRedis };
  amqplib: { connect: (url: string) => Promise<AmqpBrokerConnection> };
  '@nats-io/transport-node': { connect: (options: object) => Promise<{ close: () => Promise<void> }> };
  '@nats-io/jetstream': { jetstream: (connection: object) => JetStream };
}

/** A broker, and the end of it and of its client. */
interface Opened extends AsyncDisposable {
  readonly broker: Broker;
}

const opened = (broker: Broker, closeClient?: () => unknown): Opened => ({
  broker,
  async [Symbol.asyncDispose]() {
    await broker.close();
    await closeClient?.();
  },
});

/** Opens the broker that the values of {@link BROKER_OPTIONS} name. */
export async function openBroker({
  broker: url = '',
  prefix,
  namespace,
  schema,
}: Readonly<Record<string, string>>): Promise<Opened> {
  const scheme = /^([a-z][\w+.-]*):\/\//i.exec(url)?.[1]?.toLowerCase();
  if (scheme !== undefined) checkAddress('--broker', url);
  switch (scheme) {
    case undefined:
      if (namespace !== undefined)
        throw new InvalidOptionError('--namespace', namespace, 'left out, because the module chooses it');
      return opened(await exportedBy(url));
    case 'postgres':
    case 'postgresql': {
      const { postgresBroker } = await import('@quorate/brokers/postgres');
      const { database, close } = await openDatabase(url, { schema });
      return opened(postgresBroker(database as SqlDatabase, { namespace }), close);
    }
    case 'redis':
    case 'rediss': {
      const { redisBroker } = await import('@quorate/brokers/redis');
      const { default: Redis } = await clientOf('ioredis');
      // The broker opens connections like this one, and never uses it.
      const client = new Redis(url, { lazyConnect: true });
      return opened(redisBroker(client, { namespace, ...(prefix !== undefined && { prefix }) }), () => {
        client.disconnect();
      });
    }
    case 'nats': {
      const { natsBroker } = await import('@quorate/brokers/nats');
      const { jetstream } = await clientOf('@nats-io/jetstream');
      const connection = await (await clientOf('@nats-io/transport-node')).connect(natsOptions(new URL(url)));
      const broker = natsBroker(jetstream(connection), {
        namespace,
        ...(prefix !== undefined && { stream: prefix }),
      });
      return opened(broker, () => connection.close());
    }
    case 'amqp':
    case 'amqps': {
      const { rabbitmqBroker } = await import('@quorate/brokers/rabbitmq');
      const { connect } = await clientOf('amqplib');
      return opened(
        rabbitmqBroker(() => connect(url), { namespace, ...(prefix !== undefined && { exchange: prefix }) }),
      );
    }
    default:
      // The URL may hold a password, so the message only has its scheme.
      throw new InvalidOptionError(
        '--broker',
        `${scheme}://`,
        'a URL of PostgreSQL, Redis, NATS or RabbitMQ, or a module that exports your `broker`',
      );
  }
}

/** The client of NATS ignores the user in a URL. A user without a password is a token. */
function natsOptions({ host, username, password }: URL): object {
  const [user, pass] = [username, password].map(decodeURIComponent);
  if (username === '') return { servers: host };
  return password === '' ? { servers: host, token: user } : { servers: host, user, pass };
}

async function exportedBy(file: string): Promise<Broker> {
  const module = (await import(pathToFileURL(resolve(file)).href)) as Partial<
    Record<'broker' | 'default', Partial<Broker>>
  >;
  const broker = module.broker ?? module.default;
  if (typeof broker?.group === 'function') return broker as Broker;
  throw new InvalidOptionError('--broker', file, 'a module that exports a broker, as `broker` or by default');
}

async function clientOf<Name extends keyof Clients>(name: Name): Promise<Clients[Name]> {
  let file: string;
  try {
    file = createRequire(join(process.cwd(), 'package.json')).resolve(name);
  } catch {
    throw new InvalidOptionError(
      '--broker',
      name,
      `used in a project that has this package: npm install ${name}`,
    );
  }
  return (await import(pathToFileURL(file).href)) as Clients[Name];
}
