// @tier slow
import type { Broker, ReceivedMessage } from '@quorate/brokers';
import { natsBroker } from '@quorate/brokers/nats';
import { jetstream } from '@nats-io/jetstream';
import { connect as connectNats } from '@nats-io/transport-node';
import { service } from '@quorate/testing';
import { expect, it, onTestFinished } from 'vitest';
import { message, NEVER, newName } from './broker-messages.js';

/** Collects the parts of one dead letter, and puts them together as the README says. */
async function joinParts(broker: Broker, topic: string): Promise<unknown> {
  const byId = new Map<string, ReceivedMessage>();
  await broker.subscribe([topic], topic, (part) => byId.set(part.id, part));
  await expect.poll(() => [...byId.values()].at(-1)?.headers['dead-letter-part']).toMatch(/^(\d+)\/\1$/);
  const parts = [...byId.values()];
  for (const { headers } of parts) expect(headers).toMatchObject({ 'dead-letter-reason': 'never' });
  return JSON.parse(Buffer.from(parts.map(({ payload }) => payload).join(''), 'base64').toString());
}

it.each([
  ['payload', 'that the adapter knows', 2 ** 20],
  ['id', 'that the adapter knows', 2 ** 20],
  ['payload', 'of the stream alone', 2 ** 16],
])(
  'a foreign %s that fills the limit %s becomes a dead letter in parts, and its key goes on',
  async (field, _, limit) => {
    const connection = await connectNats({ servers: await service('nats') });
    onTestFinished(() => connection.close());
    const client = jetstream(connection, { timeout: 60_000 });
    const stream = newName();
    const { streams } = await client.jetstreamManager();
    await streams.add({
      name: stream,
      subjects: [`${stream}.>`],
      retention: 'interest',
      max_msg_size: limit,
    });
    await using broker = natsBroker(client, { stream, leaseMs: 60_000, onError: () => undefined });
    const handled = new Set<unknown>();
    const handler = ({ payload }: ReceivedMessage): void => {
      if (payload !== 'next') throw new Error('never');
      handled.add(payload);
    };
    await broker.subscribe(['t'], 'mailer', handler, { retry: { attempts: 1 } });
    const foreign = {
      id: 'm',
      key: 'k',
      payload: 'p',
      headers: { own: 'yes' },
      [field]: 'ä'.repeat(limit / 2 - 50),
    };
    await client.publish(`${stream}.t`, JSON.stringify(foreign));
    await broker.publish([message('t', 'k', 'next')], NEVER);
    await expect.poll(() => [...handled]).toEqual(['next']);
    expect(await joinParts(broker, 'mailer.dead')).toEqual({
      ...foreign,
      topic: 't',
      createdAt: 0,
      payload: JSON.stringify(foreign.payload),
    });
  },
);
