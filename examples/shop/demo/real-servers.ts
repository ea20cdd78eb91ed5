// `--infra real`: the shop's own databases, queues and keys on four servers that somebody else has started.
import { describeError } from '@quorate/runtime';
import { type ChannelModel, connect } from 'amqplib';
import { Redis } from 'ioredis';
import { openDatabase } from '../src/lib/servers.ts';
import { type Databases, databasesOn, newPrefix } from './databases.ts';

/** The variables, and the servers of compose.yaml for those that are not set. */
export const COMPOSE = {
  DATABASE_URL: 'postgres://postgres:quorate@127.0.0.1:14432/postgres',
  MYSQL_URL: 'mysql://root:quorate@127.0.0.1:14306/mysql',
  REDIS_URL: 'redis://127.0.0.1:14379',
  AMQP_URL: 'amqp://quorate:quorate@127.0.0.1:14672',
};

/** Everything has a name that is new. Disposing removes it and touches nothing else. */
export async function realServers(env: NodeJS.ProcessEnv): Promise<Databases> {
  const prefix = newPrefix();
  const urlOf = (variable: keyof typeof COMPOSE): string => env[variable] ?? COMPOSE[variable];
  /** The address is never repeated in a message: it may hold a password. */
  const on = <T>(variable: keyof typeof COMPOSE, work: (url: string) => Promise<T>): Promise<T> =>
    work(urlOf(variable)).catch((cause: unknown) => {
      throw new Error(
        `The server of ${variable} failed: ${describeError(cause)}\nStart the servers with "docker compose up --wait", or set ${variable} to one of yours.`,
        { cause },
      );
    });
  const mariadb = (statement: string): Promise<void> =>
    on('MYSQL_URL', async (url) => {
      await using server = await openDatabase(url, 1);
      await server.db.query(statement);
    });

  await on('REDIS_URL', (url) => withRedis(url, (redis) => redis.ping()));
  await on('AMQP_URL', (url) => withRabbitmq(url, (rabbitmq) => rabbitmq.createChannel()));
  const postgres = await on('DATABASE_URL', (url) =>
    databasesOn(url, prefix, ['order', 'inventory', 'payment']),
  );
  const notification = `${prefix}_notification`;
  try {
    await mariadb(`create database ${notification}`);
  } catch (error) {
    await postgres[Symbol.asyncDispose]();
    throw error;
  }
  return {
    urls: {
      ...postgres.urls,
      notification: Object.assign(new URL(urlOf('MYSQL_URL')), { pathname: `/${notification}` }).href,
    },
    env: { SHOP_PREFIX: prefix, SHOP_REDIS_URL: urlOf('REDIS_URL'), SHOP_AMQP_URL: urlOf('AMQP_URL') },
    description: `${prefix}* on PostgreSQL, MariaDB, Redis and RabbitMQ`,
    async [Symbol.asyncDispose]() {
      await Promise.all([
        postgres[Symbol.asyncDispose](),
        mariadb(`drop database ${notification}`),
        withRedis(urlOf('REDIS_URL'), async (redis) => {
          for await (const keys of redis.scanStream({ match: `{${prefix}}*`, count: 1_000 }))
            for (const key of keys as string[]) await redis.del(key);
        }),
        withRabbitmq(urlOf('AMQP_URL'), async (rabbitmq) => {
          const channel = await rabbitmq.createChannel();
          for (const queue of [prefix, `${prefix}.dead`]) await channel.deleteQueue(queue);
          await channel.deleteExchange(prefix);
        }),
      ]);
    },
  };
}

async function withRedis(url: string, work: (redis: Redis) => Promise<unknown>): Promise<void> {
  const redis = new Redis(url, { retryStrategy: () => null });
  try {
    // The event has the cause; a command only learns that the connection is closed.
    await Promise.race([new Promise((_, reject) => redis.on('error', reject)), work(redis)]);
  } finally {
    redis.disconnect();
  }
}

async function withRabbitmq(url: string, work: (rabbitmq: ChannelModel) => Promise<unknown>): Promise<void> {
  const rabbitmq = await connect(url);
  try {
    await work(rabbitmq);
  } finally {
    await rabbitmq.close();
  }
}
