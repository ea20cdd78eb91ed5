// The check of a server that has reached its limit of size.
import type { Broker } from '@quorate/brokers';
import type { Message } from '@quorate/outbox';
import { strict as assert } from 'node:assert';
import { type Check, type Context, firstsOf, Inbox, QUIET, range } from './context.js';

const MESSAGE_BYTES = 2 ** 14;
/** Twice what the server may have room for. */
const MAX_MESSAGES = 2 ** 25 / MESSAGE_BYTES;

/** Publishes the numbers from 0 on, and returns the first message that the server does not take. */
async function fill(context: Context, broker: Broker): Promise<[refused: Message, confirmed: number]> {
  const { signal } = new AbortController();
  const padding = 'x'.repeat(MESSAGE_BYTES);
  for (const n of range(MAX_MESSAGES)) {
    const message = context.message('a', [n, padding]);
    const [outcome] = await broker.publish([message], signal).catch(() => []);
    if (outcome !== 'published') return [message, n];
  }
  return assert.fail('the server confirmed 32 MiB: it drops messages when it is full, or has no limit');
}

/** Runs only with the option `limited` of the kit. */
export const fullServerCheck: Check = {
  name: 'refuses messages while the server is full, and lets a group that returns work the backlog off',
  fault: 'full',
  async run(context) {
    const { topic, group } = context;
    const publisher = await context.open();
    await publisher.declare([topic], group);
    const [refused, confirmed] = await context.within('filling the server', fill(context, publisher));
    assert.ok(confirmed > 0, 'the server took no message at all');

    const inbox = new Inbox();
    const subscriber = await context.open();
    await subscriber.subscribe(
      [topic],
      group,
      (message) => {
        inbox.add({ ...message, payload: (message.payload as unknown[])[0] });
      },
      QUIET,
    );
    await inbox.count(context, confirmed);
    await context.within('room for the refused message', context.publish(publisher, refused));
    await inbox.count(context, confirmed + 1);
    assert.deepEqual(firstsOf(inbox, 'a'), range(confirmed + 1));
  },
};
