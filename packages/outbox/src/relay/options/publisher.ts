import { abortable, deadline, type RestoreContext, type Runtime, withSpan } from '@quorate/runtime';
import { describeValue, detached, inRestoredContext } from '@quorate/runtime/internal';
import type { PublishOutcome } from '../../core/delivery.js';
import { InvalidOutcomeError, NoHandlerError } from '../../errors.js';
import type { Message, TopicMessage, Topics } from '../../messages/message.js';
import { processSpan } from '../../messages/spans.js';
import { throwUnreadFailure } from '../../messages/unread-failures.js';
import type { Admission } from '../../store-contracts/relay-store.js';
import type { HandlerTable, TopicSettings } from './topic-options.js';

/**
 * Sends messages to their destination, and returns the outcome of each, in the same order.
 *
 * Messages of one topic and key have to be published in the order given; after a failure, later ones of that key are
 * `skipped`. A publisher that throws, or returns something else, has failed on every message of the call. When `signal`
 * aborts, the lease is about to end or the call took too long: stop, another relay takes over. Anything published after
 * that arrives twice.
 */
export type PublishBatch<T extends object = Topics> = (
  messages: readonly Message<T>[],
  signal: AbortSignal,
) => Promise<readonly PublishOutcome[]>;

/** Receives the outcome of each message as soon as it is known. */
export type Report = (index: number, outcome: PublishOutcome) => void;

/** Called just before the handler of one message begins, or the publisher of all. It may abort the call's signal. */
export type BeforeHandler = (index: number | 'all') => Promise<void> | undefined;

/** The relay's say in a call of handlers. */
export interface CallControl {
  readonly before: BeforeHandler;
  /** Whether the next handler may begin. Otherwise the rest of the call is skipped. */
  readonly mayBegin: () => boolean;
  /** Set for a topic with limits. Such a call has one message. */
  readonly admission: Admission | undefined;
}

/** Publishes one call. What it has not reported is skipped when it resolves, and has failed when it rejects. */
export type PublishCall<T extends object> = (
  messages: readonly Message<T>[],
  signal: AbortSignal,
  report: Report,
  control: CallControl,
) => Promise<void>;

/** A batch publisher as the relay calls it. */
export function callBatch<T extends object>(publish: PublishBatch<T>): PublishCall<T> {
  return async (messages, signal, report, { before }) => {
    const preparing = before('all');
    if (preparing !== undefined) await preparing;
    signal.throwIfAborted();
    const outcomes: unknown = await detached(() => publish(messages, signal));
    if (!Array.isArray(outcomes) || outcomes.length !== messages.length)
      throw new InvalidOutcomeError(
        `publish returned ${Array.isArray(outcomes) ? `${String(outcomes.length)} outcomes` : typeof outcomes} ` +
          `for ${String(messages.length)} messages; return one outcome per message, in their order`,
      );
    outcomes.forEach((outcome: unknown, index) => {
      report(index, isOutcome(outcome) ? outcome : { failed: notAnOutcome(outcome) });
    });
  };
}

/**
 * Handlers as the relay calls them, with the messages of one key. The key's turn is over once it has had both that many
 * messages and that much time; the rest is skipped.
 */
export function callHandlers<T extends object>(
  handlers: HandlerTable,
  turn: { readonly runtime: Runtime; readonly messages: number; readonly ms: number },
  restoreContext?: RestoreContext,
): PublishCall<T> {
  return async (messages, signal, report, { before, mayBegin, admission }) => {
    const { runtime } = turn;
    const endsAt = runtime.monotonic() + turn.ms;
    for (const [index, message] of messages.entries()) {
      signal.throwIfAborted();
      if (index >= turn.messages && runtime.monotonic() >= endsAt) return;
      const topic = handlers.get(message.topic);
      const preparing = before(index);
      if (preparing !== undefined) await preparing;
      signal.throwIfAborted();
      if (!mayBegin()) return;
      try {
        if (topic === undefined) throw new NoHandlerError(message.topic, handlers.topics());
        await detached(() => callHandler(runtime, topic, message, signal, admission, restoreContext));
      } catch (failed) {
        // The relay knows why it has ended the call, and whether that costs an attempt.
        if (signal.aborted && failed === signal.reason) throw failed;
        report(index, { failed });
        return;
      }
      report(index, 'published');
    }
  };
}

/** Calls the handler of one message within the time limit of its topic. */
async function callHandler(
  runtime: Runtime,
  { handle, timeoutMs }: TopicSettings,
  message: TopicMessage<string, unknown>,
  signal: AbortSignal,
  admission: Admission | undefined,
  restoreContext: RestoreContext | undefined,
): Promise<void> {
  using limit =
    timeoutMs === undefined
      ? undefined
      : deadline(runtime, timeoutMs, { signal, what: `the handler of ${describeValue(message.topic)}` });
  const call = (): unknown =>
    inRestoredContext(restoreContext, message.headers, () => handle(message, limit?.signal ?? signal));
  const handled = withSpan(
    () => processSpan(message),
    () => (admission === undefined ? call() : admission.run(call)),
  );
  const result = await (limit === undefined ? handled : abortable(Promise.resolve(handled), limit.signal));
  throwUnreadFailure(result, limit?.signal ?? signal, message.headers);
}

function isOutcome(value: unknown): value is PublishOutcome {
  if (value === 'published' || value === 'skipped') return true;
  if (typeof value !== 'object' || value === null || !('failed' in value)) return false;
  const { retryAfterMs } = value as { retryAfterMs?: unknown };
  return retryAfterMs === undefined || (typeof retryAfterMs === 'number' && retryAfterMs >= 0);
}

function notAnOutcome(value: unknown): InvalidOutcomeError {
  return new InvalidOutcomeError(
    `publish returned ${describeValue(value)} for a message; ` +
      `return 'published', 'skipped' or { failed: error, retryAfterMs? }`,
  );
}
