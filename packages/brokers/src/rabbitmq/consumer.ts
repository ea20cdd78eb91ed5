import type { ConsumeRequest, DriverConsumer } from '@quorate/brokers';
import {
  abortable,
  deferred,
  type Health,
  linkSignals,
  onAbort,
  type Runtime,
  sleep,
} from '@quorate/runtime';
import { type Loop, startLoop, type Turn } from '@quorate/runtime/internal';
import { type AmqpBrokerChannel, type AmqpMessage, failureOf, type Line } from './line.js';
import { toRecord } from './records.js';
import { ReturnsSorter } from './returns.js';
import type { Witnesses } from './witnesses.js';

/** The queue of a group. */
interface GroupQueue {
  /** Opens a line, and declares the queue with its bindings. */
  readonly open: () => Promise<Line>;
  readonly bind: (channel: AmqpBrokerChannel) => Promise<void>;
  readonly witnesses: Witnesses | undefined;
}

/** Receives from the queue of a group, on one line after the other. */
export class RabbitmqConsumer implements DriverConsumer {
  readonly #loop: Loop;
  readonly #started = deferred();
  #hasStarted = false;
  #line: Line | undefined;
  #tag = '';

  constructor(
    readonly queue: GroupQueue,
    readonly request: ConsumeRequest,
    readonly runtime: Runtime,
    readonly timeoutMs: number,
    /** Given where returned messages have to be sorted: asks for a wider window, and returns whether there is one. */
    readonly widen?: () => boolean,
  ) {
    this.#loop = startLoop({
      runtime,
      what: 'receiving',
      // Each request has its own deadline, and several come before the first delivery.
      turnTimeoutMs: 6 * timeoutMs,
      backoff: { maxMs: 5_000 },
      turn: (turn) => this.#receive(turn),
      report: (error) => {
        if (this.#hasStarted) request.failed(error);
        else this.#started.reject(error);
      },
    });
  }

  /** Resolves once it receives, and rejects when the first attempt fails. */
  async start(): Promise<void> {
    await this.#started.promise.catch(async (error: unknown) => {
      await this.close();
      throw error;
    });
  }

  /** Receives on one line, until it is lost or falls silent. A stop leaves it open for the last acknowledgements. */
  async #receive({ stopping, progress }: Turn): Promise<number> {
    await this.#line?.close();
    const { witnesses } = this.queue;
    await witnesses?.place();
    const line = (this.#line = await this.queue.open());
    const { channel, lost, answer } = line;
    if (this.#hasStarted && (await witnesses?.check(line)) === false) return 0;
    const { maxInFlight, group, deliver } = this.request;
    const pass = (message: AmqpMessage): void => {
      const acknowledge = (): void => {
        channel.ack(message);
      };
      const redelivered = message.fields.redelivered === true;
      if (!stopping.aborted) deliver({ record: toRecord(message), signal: lost, acknowledge, redelivered });
    };
    const sorter = this.#sorter(line, pass);
    const receive = (message: AmqpMessage | null): void => {
      // The server has cancelled the consumer, as when somebody deletes the queue.
      if (message === null) void line.close();
      else if (sorter === undefined) pass(message);
      else if (!stopping.aborted) sorter.add(message);
    };
    await answer(channel.prefetch(maxInFlight));
    const consuming = channel.consume(group, receive).catch((cause: unknown) => {
      throw failureOf(cause);
    });
    this.#tag = (await answer(consuming)).consumerTag;
    this.#hasStarted = true;
    this.#started.resolve();
    using open = linkSignals(stopping, lost);
    for (;;) {
      progress();
      await sleep(this.runtime, this.timeoutMs / 3, { signal: open.signal });
      // RabbitMQ does not tell when a binding is deleted. This is also a ping: the client's own heartbeats take two minutes by default.
      await abortable(answer(this.queue.bind(channel)), open.signal);
      if (witnesses !== undefined && !(await abortable(witnesses.check(line), stopping))) return 0;
    }
  }

  #sorter(line: Line, deliver: (message: AmqpMessage) => void): ReturnsSorter | undefined {
    const { runtime, widen, request, timeoutMs } = this;
    if (widen === undefined || line.channel.nack === undefined) return undefined;
    const requeue = (message: AmqpMessage): void => {
      try {
        line.channel.nack?.(message);
      } catch {
        // The channel is closing, which gives everything back.
      }
    };
    const window = request.maxInFlight;
    const sorter = new ReturnsSorter({ runtime, window, patienceMs: 2 * timeoutMs, requeue, deliver, widen });
    onAbort(line.lost, () => {
      sorter.end();
    });
    return sorter;
  }

  readonly health = (): Health => this.#loop.health();

  readonly stop = async (): Promise<void> => {
    await this.#loop.stop(Infinity);
    // A cancel would activate a standby, which would get later messages while this member still holds earlier ones.
    if (this.request.ordered) return;
    if (this.#line?.lost.aborted === false) await this.#line.answer(this.#line.channel.cancel(this.#tag));
  };

  readonly close = async (): Promise<void> => {
    await this.#loop.stop(Infinity);
    await this.#line?.close();
  };
}
