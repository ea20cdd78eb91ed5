// Operations on the queue of a group that need no membership. AMQP shows a message only to a consumer, so a queue is browsed
// by receiving from it and giving everything back, which keeps its order.
import { BrokerError, type WaitingRecord } from '@quorate/brokers';
import { deferred, onAbort, type Runtime, sleep } from '@quorate/runtime';
import { type AmqpMessage, failureOf, type Line, NOT_FOUND, replyCodeOf } from './line.js';
import { toRecord } from './records.js';

interface Counts {
  readonly messageCount: number;
  readonly consumerCount: number;
}

/** A quorum queue changes the order if a consumer takes only some of what others gave back, so a browser takes all it can. */
const WINDOW = 65_535;
/** Another browser, or a member that has just closed, is awaited for so many polls. */
const POLLS = 60;
const POLL_MS = 50;

/** The queues of groups. Each call has a line of its own, because RabbitMQ ends the channel when a queue is missing. */
export class Queues {
  constructor(
    readonly open: () => Promise<Line>,
    readonly runtime: Runtime,
  ) {}

  /** Counts the messages that no consumer holds. */
  async ready(queue: string): Promise<number> {
    return (await this.#onLine(async (line) => (await countsOf(line, queue)).messageCount)) ?? 0;
  }

  /** Whether there is such a queue. */
  async exists(queue: string): Promise<boolean> {
    return (await this.#onLine((line) => countsOf(line, queue))) !== undefined;
  }

  /** Removes bindings of a queue. */
  async unbind(
    queue: string,
    bindings: readonly (readonly [exchange: string, key: string, matching: object])[],
    { allowsConsumers }: { readonly allowsConsumers: boolean },
  ): Promise<void> {
    await this.#onLine(async (line) => {
      if (!allowsConsumers) await this.#whenUnused(line, queue, POLLS / 3);
      if (line.channel.unbindQueue === undefined) throw unsupported('unbindQueue');
      for (const binding of bindings) await line.answer(line.channel.unbindQueue(queue, ...binding));
    });
  }

  /** The messages that a queue without consumers has now, the oldest first. */
  async *browse(queue: string): AsyncGenerator<WaitingRecord> {
    const line = await this.open();
    try {
      const { messageCount } = await this.#whenUnused(line, queue);
      if (messageCount === 0) return;
      const next = await receiver(line, queue);
      let kept = 0;
      const removal = (message: AmqpMessage) => (): Promise<void> => {
        line.channel.ack(message);
        kept--;
        return Promise.resolve();
      };
      for (let seen = 0; seen < messageCount; seen++) {
        if (kept++ === WINDOW)
          throw new BrokerError(
            'BROKER_REFUSED',
            `RabbitMQ shows only the oldest ${WINDOW} messages of queue ${JSON.stringify(queue)}; take some of those first`,
          );
        const message = await next();
        yield { record: toRecord(message), remove: removal(message) };
      }
    } catch (error) {
      if (replyCodeOf(error) !== NOT_FOUND) throw error instanceof BrokerError ? error : failureOf(error);
    } finally {
      await line.close();
    }
  }

  /** Waits until a queue has no consumer, and has got back what the last one held. */
  async #whenUnused(line: Line, queue: string, polls = POLLS): Promise<Counts> {
    for (let poll = 0; poll < polls; poll++) {
      const counts = await countsOf(line, queue);
      // The server reads the two numbers one after the other.
      if (counts.consumerCount === 0) return countsOf(line, queue);
      await sleep(this.runtime, POLL_MS);
    }
    throw new BrokerError(
      'GROUP_IN_USE',
      `queue ${JSON.stringify(queue)} has a consumer, and RabbitMQ gives its messages to no other; stop that member first`,
    );
  }

  /** Resolves with nothing if the queue is missing. */
  async #onLine<T>(work: (line: Line) => Promise<T>): Promise<T | undefined> {
    const line = await this.open();
    try {
      return await work(line);
    } catch (error) {
      if (replyCodeOf(error) === NOT_FOUND) return undefined;
      throw error instanceof BrokerError ? error : failureOf(error);
    } finally {
      await line.close();
    }
  }
}

function countsOf({ channel, answer }: Line, queue: string): Promise<Counts> {
  if (channel.checkQueue === undefined) throw unsupported('checkQueue');
  return answer(channel.checkQueue(queue));
}

/** Begins to consume, and returns the function that waits for the next message. */
async function receiver({ channel, answer, lost }: Line, queue: string): Promise<() => Promise<AmqpMessage>> {
  const arrived: AmqpMessage[] = [];
  let changed = deferred();
  onAbort(lost, () => {
    changed.resolve();
  });
  await answer(channel.prefetch(WINDOW));
  await answer(
    channel.consume(queue, (message) => {
      if (message !== null) arrived.push(message);
      changed.resolve();
    }),
  );
  return async () => {
    for (;;) {
      lost.throwIfAborted();
      const message = arrived.shift();
      if (message !== undefined) return message;
      changed = deferred();
      await answer(changed.promise);
    }
  };
}

function unsupported(method: string): BrokerError {
  return new BrokerError('BROKER_UNSUPPORTED', `the channels of this client lack ${method}; use amqplib`);
}
