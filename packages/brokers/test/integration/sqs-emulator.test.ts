// @tier slow
// What the broker expects of SQS itself, checked with the SDK alone, so that a fault of the emulator is not taken for one of the adapter.
import {
  CreateQueueCommand,
  DeleteQueueCommand,
  ReceiveMessageCommand,
  SendMessageBatchCommand,
} from '@aws-sdk/client-sqs';
import { randomId, systemRuntime } from '@quorate/runtime';
import { service } from '@quorate/testing';
import { expect, it, onTestFinished } from 'vitest';
import { PREFIX, sqsClients } from './sqs-clients.js';

const GROUPS = 12;
const ROUNDS = 20;
const BACKLOG_BATCHES = 150;
/** As many as one request takes. */
const POSITIONS = Array.from({ length: 10 }, (_, position) => String(position));

it('returns a message group in order, even if its visibility timeout ends during a receive', async () => {
  const { sqs, [Symbol.dispose]: destroy } = sqsClients(await service('sqs'));
  onTestFinished(destroy);
  const QueueName = `${PREFIX}-order-${randomId(systemRuntime).slice(0, 8)}.fifo`;
  const { QueueUrl } = await sqs.send(
    new CreateQueueCommand({ QueueName, Attributes: { FifoQueue: 'true' } }),
  );
  onTestFinished(async () => {
    await sqs.send(new DeleteQueueCommand({ QueueUrl }));
  });

  async function sendBatch(MessageGroupId: string): Promise<void> {
    const Entries = POSITIONS.map((position) => ({
      Id: position,
      MessageBody: position,
      MessageGroupId,
      MessageDeduplicationId: randomId(systemRuntime),
    }));
    await sqs.send(new SendMessageBatchCommand({ QueueUrl, Entries }));
  }
  async function receive(VisibilityTimeout: number) {
    const { Messages = [] } = await sqs.send(
      new ReceiveMessageCommand({
        QueueUrl,
        MaxNumberOfMessages: POSITIONS.length,
        VisibilityTimeout,
        MessageSystemAttributeNames: ['MessageGroupId'],
      }),
    );
    return Messages;
  }

  // Each receive has to pass a long group that is held, so many timeouts end while one is at work.
  for (let batch = 0; batch < BACKLOG_BATCHES; batch++) await sendBatch('held');
  await receive(600);
  for (let group = 0; group < GROUPS; group++) await sendBatch(String(group));

  // Nothing is deleted, so each delivery of a group must begin with its first message.
  for (let deliveries = 0; deliveries < GROUPS * ROUNDS;) {
    const byGroup = new Map<string | undefined, (string | undefined)[]>();
    for (const { Attributes, Body } of await receive(1)) {
      const group = Attributes?.MessageGroupId;
      byGroup.set(group, [...(byGroup.get(group) ?? []), Body]);
    }
    for (const bodies of byGroup.values()) expect(bodies).toEqual(POSITIONS.slice(0, bodies.length));
    deliveries += byGroup.size;
  }
});
