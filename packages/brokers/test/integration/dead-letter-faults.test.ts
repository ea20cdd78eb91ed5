// @tier slow
// A bystander that also takes the topic makes a server confirm a dead letter whose own group is gone.
import type { Broker } from '@quorate/brokers';
import { rabbitmqBroker } from '@quorate/brokers/rabbitmq';
import { freshDatabase, service } from '@quorate/testing';
import { connect } from 'amqplib';
import { connectAsync } from 'mqtt';
import { expect, it, onTestFinished } from 'vitest';
import { brokers } from './broker-clients.js';
import { message, NEVER, newName } from './broker-messages.js';

/** Lets messages fail after `damage`, and expects them in the group of the dead letters. */
async function expectLetters(broker: Broker, damage: (dead: string) => Promise<void>): Promise<void> {
  const name = newName();
  const dead = `${name}.dead`;
  const [handled, letters] = [new Set<unknown>(), new Set<unknown>()];
  const handle = ({ payload }): void => {
    if (payload !== 'last') throw new Error('broken');
    handled.add(payload);
  };
  await broker.subscribe([name], name, handle, { retry: { attempts: 1 } });
  await damage(dead);
  await broker.publish(
    [1, 2, 'last'].map((payload) => message(name, 'a', payload)),
    NEVER,
  );
  await expect.poll(() => handled.size).toBe(1);
  if (broker.name !== 'MQTT') await expect.poll(() => broker.group(dead).lag([dead])).toBeGreaterThan(1);
  await broker.subscribe([dead], dead, ({ payload }) => letters.add(payload));
  await expect.poll(() => [...letters]).toEqual([1, 2]);
}

it.for(['postgres', 'redis', 'nats', 'rabbitmq', 'mqtt'] as const)(
  'keeps the dead letters that come after their group was deleted on %s',
  async (kind) => {
    const url = kind === 'postgres' ? (await freshDatabase(kind)).url : await service(kind);
    const { broker, end } = await brokers[kind](url, 60_000);
    onTestFinished(async () => {
      await broker.close();
      await end?.();
    });
    await expectLetters(broker, async (dead) => {
      await broker.declare([dead], newName());
      if (kind === 'mqtt')
        await (await connectAsync(url, { clientId: `quorate/${dead}`, clean: true })).endAsync();
      else if (kind === 'rabbitmq') {
        const connection = await connect(url);
        await (await connection.createChannel()).deleteQueue(dead);
        await connection.close();
      } else await broker.group(dead).remove([dead]);
    });
  },
);

it("does not drop a dead letter with withoutSubscriber: 'drop'", async () => {
  const url = await service('rabbitmq');
  const options = { withoutSubscriber: 'drop', timeoutMs: 60_000, onError: () => undefined } as const;
  await using broker = rabbitmqBroker(() => connect(url), options);
  await expectLetters(broker, (dead) => broker.group(dead).remove([dead]));
});
