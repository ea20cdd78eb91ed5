/**
 * The start of a link over a broker. Brokers drop forbidden and oversized messages without telling the sender, and clients
 * wait for a broker that is down, so a node finds out by sending messages to itself.
 */
import { abortable, deadline, describeError, type Runtime, type Timer } from '@quorate/runtime';
import { TransportError } from '../errors.js';

const FIRST_REPEAT_MS = 100;

export class BrokerCheck {
  #awaited: { readonly bytes: number; readonly arrived: () => void } | undefined;

  constructor(
    private readonly runtime: Runtime,
    private readonly timeoutMs: number,
    private readonly closed: AbortSignal,
  ) {}

  /** Waits for one step of the start. Rejects with `BROKER_UNUSABLE` and `problem` if it fails or takes too long. */
  async step(work: Promise<void>, problem: string): Promise<void> {
    using limit = deadline(this.runtime, this.timeoutMs, { signal: this.closed, what: 'waiting for it' });
    try {
      await abortable(work, limit.signal);
    } catch (cause) {
      this.closed.throwIfAborted();
      throw new TransportError('BROKER_UNUSABLE', `the broker ${problem} (${describeError(cause)})`, {
        definite: true,
        cause,
      });
    }
  }

  /** Publishes a message, again and again, until it comes back. */
  async echo(message: Uint8Array, publish: (message: Uint8Array) => void, problem: string): Promise<void> {
    const back: PromiseWithResolvers<void> = Promise.withResolvers();
    this.#awaited = {
      bytes: message.length,
      arrived: () => {
        back.resolve();
      },
    };
    let timer: Timer | undefined;
    const repeat = (delayMs: number): void => {
      timer = this.runtime.setTimer(
        delayMs,
        () => {
          repeat(2 * delayMs);
        },
        { keepAlive: true },
      );
      publish(message.slice());
    };
    try {
      repeat(FIRST_REPEAT_MS);
      await this.step(back.promise, problem);
    } finally {
      timer?.cancel();
    }
  }

  /** A message of this node itself has arrived. */
  received(message: Uint8Array): void {
    if (message.length === this.#awaited?.bytes) this.#awaited.arrived();
  }
}
