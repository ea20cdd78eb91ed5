// Requests to SQS and SNS: each with a deadline, which the SDK does not have by default, and in batches.
import { BrokerError } from '@quorate/brokers';
import { type Deferred, deferred, describeError, linkSignals, retry, type Runtime } from '@quorate/runtime';
import { addAdvice, boundedBatches, isError, withDeadline } from '@quorate/runtime/internal';
import { unavailable } from '../driver/unavailable.js';

/** The most entries of a batch, and the most messages of one receive. */
export const BATCH_ENTRIES = 10;

/** Answers with a status below 500 that pass by themselves. */
const PASSING = /Throttl|RequestLimit|OverLimit|RequestTimeout|QueueDeletedRecently/;
const QUOTA = /Throttl|LimitExceeded|OverLimit/;
const QUOTA_ADVICE = 'this is a quota of AWS: use less, or ask for more in Service Quotas';
const NOT_FOUND = /^(?:QueueDoesNotExist|AWS\.SimpleQueueService\.NonExistentQueue|NotFound(?:Exception)?)$/;

/** The requests of one broker. */
export class Requests {
  readonly #closed = new AbortController();

  constructor(
    readonly runtime: Runtime,
    readonly timeoutMs: number,
  ) {}

  /** Rejects with `BROKER_REFUSED` or `BROKER_UNAVAILABLE`, whose message begins with `what`. */
  async send<T>(
    what: string,
    request: (options: { abortSignal: AbortSignal }) => Promise<T>,
    { signal, timeoutMs = this.timeoutMs }: { signal?: AbortSignal; timeoutMs?: number } = {},
  ): Promise<T> {
    using open = linkSignals(this.#closed.signal, signal);
    try {
      const limit = { timeoutMs, what: 'the request', signal: open.signal };
      return await withDeadline(this.runtime, limit, (abortSignal) => request({ abortSignal }));
    } catch (cause) {
      const { name = '', $metadata } = cause as { name?: string; $metadata?: { httpStatusCode?: number } };
      const status = $metadata?.httpStatusCode ?? 0;
      if (QUOTA.test(name)) addAdvice(cause, QUOTA_ADVICE);
      if (status < 400 || status >= 500 || PASSING.test(name)) throw unavailable(`${what} failed`, cause);
      throw new BrokerError('BROKER_REFUSED', `${what} was refused: ${describeError(cause)}`, { cause });
    }
  }

  /** Repeats requests for about a minute while AWS throttles them. All processes of an account share its quotas. */
  withinQuota<T>(requests: () => Promise<T>): Promise<T> {
    const { signal } = this.#closed;
    return retry(this.runtime, requests, {
      attempts: 30,
      minMs: 200,
      maxMs: 5_000,
      retryable: isThrottled,
      signal,
    });
  }

  /** Aborts all requests, now and later. */
  close(): void {
    this.#closed.abort(new BrokerError('BROKER_CLOSED', 'the connection to SQS was closed'));
  }
}

/** The name of the SDK's error behind a failure of {@link Requests.send}. */
export function causeName(error: unknown): string {
  return isError(error) && isError(error.cause) ? error.cause.name : '';
}

/** Whether a failure of {@link Requests.send} is due to a quota of requests. */
export function isThrottled(error: unknown): boolean {
  return /Throttl|RequestLimit/.test(causeName(error));
}

/** Turns the failure of a request for a queue or topic that does not exist into `undefined`. */
export function ifFound<T>(request: Promise<T>): Promise<T | undefined> {
  return request.catch((error: unknown) => {
    if (NOT_FOUND.test(causeName(error))) return undefined;
    throw error;
  });
}

/** The answer to a batch, whose entries have their positions as ids. It has status 200 even if all of them failed. */
export interface BatchAnswer {
  readonly Successful?: readonly { Id?: string | undefined }[] | undefined;
  readonly Failed?:
    | readonly {
        Id?: string | undefined;
        Code?: string | undefined;
        Message?: string | undefined;
        SenderFault?: boolean | undefined;
      }[]
    | undefined;
}

/** The failure of one entry of a batch, unless the answer confirms it. */
export function entryFailure(what: string, answer: BatchAnswer, index: number): BrokerError | undefined {
  const id = String(index);
  if (answer.Successful?.some(({ Id }) => Id === id) === true) return undefined;
  const { Code = 'no answer', Message = '', SenderFault } = answer.Failed?.find(({ Id }) => Id === id) ?? {};
  const reason = `${Code} ${Message}${QUOTA.test(Code) ? ` (${QUOTA_ADVICE})` : ''}`;
  return SenderFault === true && !PASSING.test(Code)
    ? new BrokerError('BROKER_REFUSED', `${what} was refused: ${reason}`)
    : new BrokerError('BROKER_UNAVAILABLE', `${what} failed: ${reason}`);
}

/** Cuts a list into batches of at most ten entries and `maxBytes`. */
export function batchesOf<T>(items: readonly T[], bytesOf?: (item: T) => number, maxBytes = Infinity): T[][] {
  return boundedBatches(items, { bytesOf: bytesOf ?? (() => 0), maxBytes, maxItems: BATCH_ENTRIES });
}

/** A call that waits for its batch. */
export interface Gathered<T> {
  readonly item: T;
  readonly done: Deferred<void>;
}

/**
 * Gathers the calls of one turn of the event loop for `send`, which must settle each of them. Unlike with `coalesce`, a later
 * call never waits for an earlier request.
 */
export function gathering<T>(send: (calls: readonly Gathered<T>[]) => void): (item: T) => Promise<void> {
  const calls: Gathered<T>[] = [];
  return (item) => {
    const done = deferred();
    if (calls.push({ item, done }) === 1)
      setImmediate(() => {
        send(calls.splice(0));
      });
    return done.promise;
  };
}
