// A service in another language: each broker's own client, and no code of the toolkit.
import { awsSettings } from '@quorate/testing/aws';
import { onTestFinished } from 'vitest';

/** Connects a client that receives the bodies of the topic `from`, and sends bodies to the topic `to`. */
type Connect = (
  url: string,
  topics: { readonly from: string; readonly to: string },
) => Promise<{ send(body: string): Promise<unknown>; received(): Promise<string[]> | string[] }>;

export const FOREIGN_CLIENTS = {
  async postgres(url, { from, to }) {
    const { default: pg } = await import('pg');
    const pool = new pg.Pool({ connectionString: url });
    onTestFinished(() => pool.end());
    await pool.query(`insert into queue_group (topic, name) values ($1, 'foreign')`, [from]);
    const insert = `insert into queue_message (group_name, id, topic, key, payload, headers, created_at)
      select name, '', topic, '', $2, '{}', 0 from queue_group where topic = $1`;
    const select = `select payload from queue_message where group_name = 'foreign' order by seq`;
    return {
      send: (body) => pool.query(insert, [to, body]),
      received: async () =>
        (await pool.query<{ payload: string }>(select)).rows.map(({ payload }) => payload),
    };
  },
  async redis(url, { from, to }) {
    const { Redis } = await import('ioredis');
    const redis = new Redis(url);
    onTestFinished(() => redis.disconnect());
    await redis.xgroup('CREATE', `quorate:topic:${from}`, 'foreign', '0', 'MKSTREAM');
    return {
      send: (body) => redis.xadd(`quorate:topic:${to}`, '*', 'payload', body),
      received: async () =>
        (await redis.xrange(`quorate:topic:${from}`, '-', '+')).map(
          ([, fields]) => fields[fields.indexOf('payload') + 1] ?? '',
        ),
    };
  },
  async nats(url, { from, to }) {
    const { jetstream, jetstreamManager } = await import('@nats-io/jetstream');
    const connection = await (await import('@nats-io/transport-node')).connect({ servers: url });
    onTestFinished(() => connection.close());
    const stream = jetstream(connection);
    await (
      await jetstreamManager(connection)
    ).consumers.add('quorate', {
      durable_name: 'foreign',
      filter_subject: `quorate.${from}`,
      ack_policy: 'explicit',
    });
    const bodies: string[] = [];
    await (
      await stream.consumers.get('quorate', 'foreign')
    ).consume({
      callback(message) {
        bodies.push(message.string());
        message.ack();
      },
    });
    return { send: (body) => stream.publish(`quorate.${to}`, body), received: () => bodies };
  },
  async rabbitmq(url, { from, to }) {
    const connection = await (await import('amqplib')).connect(url);
    onTestFinished(() => connection.close());
    const channel = await connection.createConfirmChannel();
    const { queue } = await channel.assertQueue('', { exclusive: true });
    await channel.bindQueue(queue, 'quorate.events', from);
    const bodies: string[] = [];
    await channel.consume(queue, (message) => bodies.push(String(message?.content)), { noAck: true });
    return {
      send(body) {
        channel.publish('quorate.events', to, Buffer.from(body));
        return channel.waitForConfirms();
      },
      received: () => bodies,
    };
  },
  async mqtt(url, { from, to }) {
    const client = await (await import('mqtt')).connectAsync(url, { protocolVersion: 5 });
    onTestFinished(() => client.endAsync());
    const bodies: string[] = [];
    await client
      .on('message', (_, body) => bodies.push(String(body)))
      .subscribeAsync(`quorate/${from}`, { qos: 1 });
    return { send: (body) => client.publishAsync(`quorate/${to}`, body, { qos: 1 }), received: () => bodies };
  },
  async kafka(url, { from, to }) {
    const { Kafka, logLevel } = (await import('kafkajs')).default;
    const kafka = new Kafka({ brokers: [url], logLevel: logLevel.NOTHING, connectionTimeout: 30_000 });
    const [producer, consumer] = [
      kafka.producer(),
      kafka.consumer({ groupId: 'foreign', maxWaitTimeInMs: 200 }),
    ];
    onTestFinished(() => producer.disconnect().then(() => consumer.disconnect()));
    await Promise.all([producer.connect(), consumer.connect()]);
    await consumer.subscribe({ topic: from, fromBeginning: true });
    const bodies: string[] = [];
    await consumer.run({
      eachMessage: ({ message }) => Promise.resolve(void bodies.push(String(message.value))),
    });
    return { send: (value) => producer.send({ topic: to, messages: [{ value }] }), received: () => bodies };
  },
  async sqs(url, { from, to }) {
    const sns = new (await import('@aws-sdk/client-sns')).SNS(awsSettings(url, 'sns'));
    const sqs = new (await import('@aws-sdk/client-sqs')).SQS(awsSettings(url, 'sqs'));
    onTestFinished(() => [sns, sqs].forEach((one) => one.destroy()));
    const nameOf = (topic: string): string => `quorate-test-${topic.replaceAll('.', '_')}.fifo`;
    const arnOf = async (topic: string) =>
      (await sns.createTopic({ Name: nameOf(topic), Attributes: { FifoTopic: 'true' } })).TopicArn;
    const { QueueUrl } = await sqs.createQueue({
      QueueName: nameOf(from),
      Attributes: { FifoQueue: 'true' },
    });
    const { Attributes } = await sqs.getQueueAttributes({ QueueUrl, AttributeNames: ['QueueArn'] });
    await sns.subscribe({
      TopicArn: await arnOf(from),
      Protocol: 'sqs',
      Endpoint: Attributes?.QueueArn,
      Attributes: { RawMessageDelivery: 'true' },
    });
    const bodies: string[] = [];
    let sent = 0;
    return {
      send: async (Message) =>
        sns.publish({
          TopicArn: await arnOf(to),
          Message,
          MessageGroupId: 'g',
          MessageDeduplicationId: String(sent++),
        }),
      async received() {
        for (const { Body = '', ReceiptHandle } of (await sqs.receiveMessage({ QueueUrl })).Messages ?? []) {
          bodies.push(Body);
          await sqs.deleteMessage({ QueueUrl, ReceiptHandle });
        }
        return bodies;
      },
    };
  },
} satisfies Record<string, Connect>;
