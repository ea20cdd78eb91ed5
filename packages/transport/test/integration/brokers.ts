import { connect as connectNats } from '@nats-io/transport-node';
import type { Bus } from '@quorate/transport';
import { mqttBus } from '@quorate/transport/mqtt';
import { natsBus } from '@quorate/transport/nats';
import { rabbitmqBus } from '@quorate/transport/rabbitmq';
import { redisBus } from '@quorate/transport/redis';
import { connect as connectAmqp } from 'amqplib';
import { Redis } from 'ioredis';
import { connectAsync } from 'mqtt';

/** A bus over a client as users configure it, and a way to close that client. */
export interface Connected {
  readonly bus: Bus;
  /** Makes a further bus over the same client. */
  again?(): Bus;
  end(): Promise<void>;
}

/** Connects to each kind of broker at an address. */
export const brokers = {
  async redis(url: string): Promise<Connected> {
    const redis = new Redis(url, { retryStrategy: () => 50 });
    redis.on('error', () => undefined);
    await redis.ping();
    return {
      bus: redisBus(redis),
      again: () => redisBus(redis),
      end: () => {
        redis.disconnect();
        return Promise.resolve();
      },
    };
  },
  async nats(url: string): Promise<Connected> {
    const connection = await connectNats({
      servers: url.replace('nats://', ''),
      reconnectTimeWait: 50,
      maxReconnectAttempts: -1,
    });
    return { bus: natsBus(connection), again: () => natsBus(connection), end: () => connection.close() };
  },
  async mqtt(url: string): Promise<Connected> {
    const client = await connectAsync(url, { reconnectPeriod: 50 });
    client.on('error', () => undefined);
    return { bus: mqttBus(client), again: () => mqttBus(client), end: () => client.endAsync(true) };
  },
  rabbitmq(url: string): Promise<Connected> {
    return Promise.resolve({
      bus: rabbitmqBus(() => connectAmqp(url, { noDelay: true })),
      end: () => Promise.resolve(),
    });
  },
} as const;

export type BrokerName = keyof typeof brokers;
