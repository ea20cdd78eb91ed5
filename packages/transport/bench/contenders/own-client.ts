import type { Socket } from 'node:net';
import { connect as connectNats } from '@nats-io/transport-node';
import { connect as connectAmqp } from 'amqplib';
import { Redis } from 'ioredis';
import { connectAsync } from 'mqtt';
import { BODY, type Contender } from './contender.js';

/** A connection of a broker's own client. */
interface Channel {
  subscribe(subject: string, handle: (message: Buffer) => void): Promise<unknown>;
  publish(subject: string, message: Buffer): void;
}

const channels = {
  redis(url: string): Promise<Channel> {
    const [publisher, subscriber] = [new Redis(url), new Redis(url)];
    return Promise.resolve({
      subscribe(subject, handle) {
        subscriber.on('messageBuffer', (_, message) => {
          handle(message);
        });
        return subscriber.subscribe(subject);
      },
      publish: (subject, message) => void publisher.publish(subject, message),
    });
  },
  async nats(url: string): Promise<Channel> {
    const connection = await connectNats({ servers: url });
    return {
      subscribe(subject, handle) {
        connection.subscribe(subject, {
          callback: (_, { data }) => {
            handle(Buffer.from(data.buffer, data.byteOffset, data.length));
          },
        });
        return connection.flush();
      },
      publish: (subject, message) => {
        connection.publish(subject, message);
      },
    };
  },
  async rabbitmq(url: string): Promise<Channel> {
    const channel = await (await connectAmqp(url, { noDelay: true })).createChannel();
    return {
      async subscribe(subject, handle) {
        await channel.assertQueue(subject, { exclusive: true, durable: false });
        await channel.consume(
          subject,
          (message) => {
            if (message !== null) handle(message.content);
          },
          { noAck: true },
        );
      },
      publish: (subject, message) => void channel.sendToQueue(subject, message),
    };
  },
  async mqtt(url: string): Promise<Channel> {
    const client = await connectAsync(url);
    (client.stream as Socket).setNoDelay(true);
    return {
      subscribe(subject, handle) {
        client.on('message', (_, message) => {
          handle(message);
        });
        return client.subscribeAsync(subject);
      },
      publish: (subject, message) => void client.publish(subject, message),
    };
  },
};

/** The limit: requests by hand over the client of the broker, with a number before the body and a Map of promises. */
export const clientOf = (kind: keyof typeof channels, url: string): Contender => ({
  async serve(received) {
    const channel = await channels[kind](url);
    const subject = `bench/${process.pid}`;
    await channel.subscribe(subject, (message) => {
      if (message.readUInt32BE() === 0) received();
      else channel.publish(`${subject}/answers`, message);
    });
    return { port: process.pid };
  },
  async connect(port) {
    const channel = await channels[kind](url);
    const subject = `bench/${port}`;
    const waiting = new Map<number, () => void>();
    await channel.subscribe(`${subject}/answers`, (message) => {
      const id = message.readUInt32BE();
      waiting.get(id)?.();
      waiting.delete(id);
    });
    const post = (id: number): void => {
      const number = Buffer.alloc(4);
      number.writeUInt32BE(id);
      channel.publish(subject, Buffer.concat([number, BODY]));
    };
    let last = 0;
    return {
      request: () =>
        new Promise<void>((resolve) => {
          waiting.set(++last, resolve);
          post(last);
        }),
      send: () => {
        post(0);
        return ++last % 64 !== 0;
      },
      ready: () => new Promise((resolve) => setImmediate(resolve)),
    };
  },
});
