/**
 * The messages that this process has received from one queue. Each is hidden from others for a lease, which is extended
 * until the message is deleted or given back.
 *
 *     received ──▶ held ──▶ deleted
 *                   ├─────▶ given back: visible at once
 *                   └─────▶ lost: SQS refused its receipt, or the lease ran out by our clock
 *
 * The messages of a message group that came together are lost together, so none of them overtakes a lost one.
 */
import { BrokerError } from '@quorate/brokers';
import {
  ChangeMessageVisibilityBatchCommand,
  DeleteMessageBatchCommand,
  type Message,
  ReceiveMessageCommand,
  type SQSClient,
} from '@aws-sdk/client-sqs';
import { describeError, type Health, randomId, type Timer } from '@quorate/runtime';
import { HealthTracker, type Loop, startLoop, worstHealth } from '@quorate/runtime/internal';
import {
  type BatchAnswer,
  batchesOf,
  entryFailure,
  type Gathered,
  gathering,
  type Requests,
} from './requests.js';
import type { Queue } from './topology.js';

/** A message that was received. */
export interface Receipt {
  readonly message: Message;
  /** Aborts when the message is lost or given back. */
  readonly signal: AbortSignal;
  readonly remove: () => Promise<void>;
}

interface Hold {
  readonly handle: string | undefined;
  readonly lane: AbortController;
  /** The end of the lease, by `runtime.monotonic()`. */
  untilMs: number;
  /** An extension that crosses the deletion is refused, which is no loss. */
  isDeleting: boolean;
}

/** The surroundings of {@link Receipts}. */
export interface ReceiptOptions {
  readonly sqs: SQSClient;
  readonly requests: Requests;
  /** Whole seconds, in milliseconds. */
  readonly leaseMs: number;
  /** Receives lost messages and failed extensions. */
  readonly failed: (error: unknown) => void;
}

/** Receives from a queue, and holds the messages. */
export class Receipts {
  readonly #held = new Set<Hold>();
  readonly #extensions: Loop;
  readonly #losses: HealthTracker;
  /** No lease ends before this time. */
  #nextEndMs = Infinity;
  #timer: Timer | undefined;

  constructor(
    readonly queue: Queue,
    readonly options: ReceiptOptions,
  ) {
    const { requests, leaseMs, failed } = options;
    const { runtime } = requests;
    this.#losses = new HealthTracker(runtime, { stalledAfterMs: Infinity });
    this.#extensions = startLoop({
      runtime,
      what: 'extending the visibility timeouts',
      firstDelayMs: leaseMs / 4,
      turnTimeoutMs: leaseMs,
      backoff: { minMs: 50, maxMs: leaseMs / 10 },
      keepAlive: false,
      report: failed,
      turn: ({ signal }) => this.#extend(signal).then(() => leaseMs / 4),
    });
  }

  /** Waits up to `waitMs`, a number of whole seconds, for at most `count` messages. */
  async receive(count: number, waitMs: number, signal?: AbortSignal): Promise<Receipt[]> {
    const { sqs, requests, leaseMs } = this.options;
    // The lease begins at an unknown moment of the wait.
    const untilMs = requests.runtime.monotonic() + waitMs + leaseMs;
    const command = new ReceiveMessageCommand({
      QueueUrl: this.queue.url,
      MaxNumberOfMessages: count,
      WaitTimeSeconds: waitMs / 1_000,
      VisibilityTimeout: (waitMs + leaseMs) / 1_000,
      MessageSystemAttributeNames: ['ApproximateReceiveCount', 'MessageGroupId', 'SentTimestamp'],
      // If the SDK repeats the request, it gets the messages of the answer that was lost.
      ReceiveRequestAttemptId: randomId(requests.runtime),
    });
    const { Messages = [] } = await requests.send(
      `receiving from ${this.queue.name}`,
      (options) => sqs.send(command, options),
      { timeoutMs: waitMs + requests.timeoutMs, ...(signal && { signal }) },
    );
    const lanes = new Map<string | undefined, AbortController>();
    if (Messages.length > 0 && untilMs < this.#nextEndMs) this.#watch(untilMs);
    return Messages.map((message) => {
      const group = message.Attributes?.MessageGroupId;
      const lane = lanes.get(group) ?? new AbortController();
      lanes.set(group, lane);
      const hold: Hold = { handle: message.ReceiptHandle, lane, untilMs, isDeleting: false };
      this.#held.add(hold);
      return { message, signal: lane.signal, remove: () => this.#delete(hold) };
    });
  }

  /** Gives up the messages whose lease has run out by the clock. */
  readonly checkLeases = (): void => {
    const nowMs = this.options.requests.runtime.monotonic();
    if (nowMs < this.#nextEndMs) return;
    const late = [...this.#held].filter(({ untilMs }) => untilMs <= nowMs);
    this.#lose(late, 'their visibility timeout ended before it could be extended');
    this.#watch([...this.#held].reduce((first, { untilMs }) => Math.min(first, untilMs), Infinity));
  };

  health(): Health {
    return worstHealth(this.#extensions.health(), this.#losses.health());
  }

  /** Ends the extensions, and makes all that is held visible. Call it again for messages that arrive later. */
  async giveBack(): Promise<void> {
    // An extension that arrived later would hide the messages again.
    await this.#extensions.stop(Infinity);
    this.checkLeases();
    this.#watch(Infinity);
    this.#losses.stopped();
    const holds = [...this.#held];
    this.#held.clear();
    for (const { lane } of holds) lane.abort(new BrokerError('BROKER_CLOSED', 'the message was given back'));
    // A few requests at a time, since a listing can hold many thousands of messages.
    for (const batches of batchesOf(batchesOf(holds)))
      await Promise.all(batches.map((batch) => this.#hide(batch, 0, {})));
  }

  #watch(endMs: number): void {
    const { runtime } = this.options.requests;
    this.#timer?.cancel();
    this.#nextEndMs = endMs;
    if (endMs === Infinity) return;
    const check = (): void => {
      // A timer may fire a little early.
      this.#nextEndMs = 0;
      this.checkLeases();
    };
    this.#timer = runtime.setTimer(Math.max(1, endMs - runtime.monotonic()), check, { keepAlive: false });
  }

  #lose(holds: readonly Hold[], reason: string): void {
    const lanes = new Set(holds.filter((hold) => this.#held.has(hold)).map(({ lane }) => lane));
    if (lanes.size === 0) return;
    const error = new BrokerError(
      'BROKER_UNAVAILABLE',
      `messages of ${this.queue.name} will be delivered again: ${reason}`,
    );
    for (const hold of this.#held) if (lanes.has(hold.lane)) this.#held.delete(hold);
    for (const lane of lanes) lane.abort(error);
    this.#losses.lacks('leases', error, { lapsesAfterMs: this.options.leaseMs });
    this.options.failed(error);
  }

  /** Extends the leases of which a quarter is over. */
  async #extend(signal: AbortSignal): Promise<void> {
    const { requests, leaseMs } = this.options;
    this.checkLeases();
    const sentAtMs = requests.runtime.monotonic();
    const due = [...this.#held].filter(({ untilMs }) => untilMs - sentAtMs < 0.75 * leaseMs);
    // A silent connection must leave time for another try.
    const limit = { signal, timeoutMs: Math.min(requests.timeoutMs, leaseMs / 3) };
    const failures: unknown[] = [];
    const extend = async (batch: readonly Hold[]): Promise<void> => {
      const answer = await this.#hide(batch, leaseMs, limit);
      for (const [index, hold] of batch.entries()) {
        const failure = entryFailure('extending the visibility timeout', answer, index);
        if (failure === undefined) hold.untilMs = sentAtMs + leaseMs;
        else if (failure.code !== 'BROKER_REFUSED') failures.push(failure);
        else if (!hold.isDeleting) this.#lose([hold], describeError(failure));
      }
    };
    for (const batches of batchesOf(batchesOf(due)))
      await Promise.all(
        batches.map((batch) => extend(batch).catch((error: unknown) => failures.push(error))),
      );
    if (failures.length > 0) throw failures[0];
  }

  #hide(holds: readonly Hold[], forMs: number, limit: Parameters<Requests['send']>[2]): Promise<BatchAnswer> {
    const { sqs, requests } = this.options;
    const command = new ChangeMessageVisibilityBatchCommand({
      QueueUrl: this.queue.url,
      Entries: holds.map(({ handle }, index) => ({
        Id: String(index),
        ReceiptHandle: handle,
        VisibilityTimeout: forMs / 1_000,
      })),
    });
    const what = `changing the visibility of messages in ${this.queue.name}`;
    return requests.send(what, (options) => sqs.send(command, options), limit);
  }

  readonly #delete = gathering<Hold>((calls) => {
    for (const batch of batchesOf(calls)) void this.#deleteBatch(batch);
  });

  /** Settles each call of the batch. Never rejects. */
  async #deleteBatch(batch: readonly Gathered<Hold>[]): Promise<void> {
    const { sqs, requests } = this.options;
    const what = `deleting a message of ${this.queue.name}`;
    const Entries = batch.map(({ item }, index) => ({ Id: String(index), ReceiptHandle: item.handle }));
    const command = new DeleteMessageBatchCommand({ QueueUrl: this.queue.url, Entries });
    for (const { item } of batch) item.isDeleting = true;
    try {
      const answer = await requests.send(what, (options) => sqs.send(command, options));
      for (const [index, { item, done }] of batch.entries()) {
        const failure = entryFailure(what, answer, index);
        if (failure === undefined) {
          this.#held.delete(item);
          done.resolve();
          continue;
        }
        // A receipt that has expired never becomes valid again.
        if (failure.code === 'BROKER_REFUSED') this.#lose([item], describeError(failure));
        done.reject(failure);
      }
    } catch (error) {
      for (const { done } of batch) done.reject(error);
    }
  }
}
