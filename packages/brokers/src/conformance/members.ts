// The checks of members that differ in their options, or lose their connections or a server while they share the work.
import type { Broker, ReceivedMessage, SubscribeOptions, Subscription } from '@quorate/brokers';
import { sleep, systemRuntime } from '@quorate/runtime';
import { strict as assert } from 'node:assert';
import { type Check, type Context, eventually, firstsOf, Inbox, QUIET, range } from './context.js';

const KEYS = range(24).map((n) => `k${n}`);

/** The members of one group, and rounds of messages for them: one for each key. */
class Crew {
  readonly inbox = new Inbox();
  /** The members that have finished a message. */
  readonly workers = new Set<number>();
  overlaps = 0;
  readonly #inWork = new Set<string>();
  #members = 0;
  #rounds = 0;

  constructor(readonly context: Context) {}

  async join(broker: Broker, options: SubscribeOptions = {}): Promise<Subscription> {
    const member = this.#members++;
    const handle = async (message: ReceivedMessage): Promise<void> => {
      if (this.#inWork.has(message.key)) this.overlaps++;
      this.#inWork.add(message.key);
      await sleep(systemRuntime, 5);
      this.#inWork.delete(message.key);
      this.workers.add(member);
      this.inbox.add(message);
    };
    return await broker.subscribe([this.context.topic], this.context.group, handle, { ...QUIET, ...options });
  }

  /** Joins two members that divide the keys if the broker can, and publishes until they do. */
  async share(publisher: Broker): Promise<void> {
    const partitioned = publisher.capabilities.partitioned === 'optional';
    await Promise.all(range(2).map(async () => this.join(await this.context.open(), { partitioned })));
    await eventually(this.context, async () => {
      await this.publish(publisher, 1);
      await this.finish();
      assert.ok(this.workers.size > (partitioned ? 1 : 0), 'one member does all the work');
    });
  }

  async publish(publisher: Broker, rounds: number): Promise<void> {
    const { context } = this;
    const messages = range(rounds).flatMap((n) => KEYS.map((key) => context.message(key, this.#rounds + n)));
    this.#rounds += rounds;
    await context.within('publishing', context.publish(publisher, ...messages));
  }

  /** Waits for all messages, and checks their order. */
  async finish(): Promise<void> {
    await this.inbox.count(this.context, this.#rounds * KEYS.length);
    for (const key of KEYS) assert.deepEqual(firstsOf(this.inbox, key), range(this.#rounds));
  }
}

/** Checks for {@link conformance}. */
export const memberChecks: readonly Check[] = [
  {
    name: 'keeps the order between members whose options differ, also when one takes over',
    async run(context) {
      const crew = new Crew(context);
      const publisher = await context.open();
      const first = await crew.join(await context.open());
      await crew.publish(publisher, 1);
      await crew.finish();
      await crew.join(await context.open({ differs: true }), { concurrency: 4, maxInFlight: 10 });
      await crew.publish(publisher, 5);
      await first.close();
      await crew.publish(publisher, 5);
      await crew.finish();
      assert.equal(crew.overlaps, 0, 'two members worked on one key at a time');
    },
  },
  {
    name: 'loses nothing, and keeps the order of each key, when members that share the work are cut off',
    fault: 'cut',
    async run(context) {
      const publisher = await context.open();
      if (context.place.cut === undefined || publisher.capabilities.partitioned !== 'optional') return;
      const crew = new Crew(context);
      await crew.share(publisher);
      await crew.publish(publisher, 10);
      context.place.cut();
      await crew.publish(publisher, 2);
      await crew.finish();
    },
  },
  {
    name: 'goes on when a cluster loses a server, with all that it had confirmed',
    fault: 'cluster',
    async run(context) {
      const { loseServer } = context.place;
      assert.ok(loseServer, 'with the option cluster, setup must return loseServer');
      const publisher = await context.open();
      const crew = new Crew(context);
      await crew.share(publisher);
      await crew.publish(publisher, 10);
      await loseServer();
      await crew.publish(publisher, 2);
      await crew.finish();
    },
  },
];
