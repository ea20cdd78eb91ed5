// The things that an operator can delete on each broker, with its own client where the adapter has no call for it.
import type { Channel } from 'amqplib';
import type { Broker } from 'quorate/brokers';
import type { BrokerName } from '../brokers.js';

export interface Victim {
  readonly url: string;
  readonly operator: () => Promise<Broker>;
  readonly group: string;
  readonly topic: string;
}

type Deletions = Readonly<Record<string, (victim: Victim) => Promise<unknown>>>;

const group: Deletions[string] = async (victim) => {
  await using operator = await victim.operator();
  await operator.group(victim.group).remove([victim.topic], { force: true });
};

async function onChannel(url: string, work: (channel: Channel) => Promise<unknown>): Promise<void> {
  const connection = await (await import('amqplib')).connect(url);
  await work(await connection.createChannel()).finally(() => connection.close());
}

/** Kafka and SQS have tests of their own for deleted topics and queues. */
export const DELETIONS: Readonly<Partial<Record<BrokerName, Deletions>>> = {
  postgres: { group },
  redis: {
    group,
    async stream({ url, topic }) {
      const redis = new (await import('ioredis')).Redis(url);
      await redis.del(`quorate:topic:${topic}`).finally(() => redis.disconnect());
    },
  },
  nats: {
    consumer: group,
    async stream({ url }) {
      const connection = await (await import('@nats-io/transport-node')).connect({ servers: url });
      const manager = await (await import('@nats-io/jetstream')).jetstreamManager(connection);
      await manager.streams.delete('quorate').finally(() => connection.close());
    },
  },
  rabbitmq: {
    binding: ({ url, group: queue, topic }) =>
      onChannel(url, (channel) => channel.unbindQueue(queue, 'quorate.events', topic)),
    queue: ({ url, group: queue }) => onChannel(url, (channel) => channel.deleteQueue(queue)),
    exchange: ({ url }) => onChannel(url, (channel) => channel.deleteExchange('quorate.events')),
  },
  mqtt: {
    async session({ url, group: name }) {
      const options = {
        protocolVersion: 5,
        clientId: `quorate/${name}`,
        clean: true,
        reconnectPeriod: 0,
      } as const;
      await (await (await import('mqtt')).connectAsync(url, options)).endAsync(true);
    },
  },
};
