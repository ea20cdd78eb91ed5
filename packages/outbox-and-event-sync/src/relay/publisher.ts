import { type Runtime, withSpan } from '@quorate/runtime';
import { describeValue } from '@quorate/runtime/internal';
import type { PublishOutcome } from '../core/delivery.js';
import { InvalidOutcomeError, NoHandlerError } from '../errors.js';
import type { Message, TopicMessage, Topics } from '../message.js';
import { processSpan } from '../spans.js';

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

/** Handles one message; it is published when this resolves, and failed when it throws. */
export type MessageHandler<K extends string = string, P = unknown> = {
  // A method, because its parameter then need not fit the message of every topic: without known topics TypeScript
  // takes the name of the property for the topic, and compares the handler with one for any string.
  handle(message: TopicMessage<K, P>, signal: AbortSignal): unknown;
}['handle'];

/** A handler per topic. Messages of one topic and key are handled one after the other, others side by side. */
export type Handlers<T extends object = Topics> = {
  readonly [K in keyof T & string]?: MessageHandler<K, T[K]>;
};

/** Receives the outcome of each message as soon as it is known. */
export type Report = (index: number, outcome: PublishOutcome) => void;

/** Called just before the handler of a message begins. It may abort the call's signal. */
export type BeforeHandler = (index: number) => Promise<void> | undefined;

/** Publishes one call. What it has not reported is skipped when it resolves, and has failed when it rejects. */
export type PublishCall<T extends object> = (
  messages: readonly Message<T>[],
  signal: AbortSignal,
  report: Report,
  before: BeforeHandler,
) => Promise<void>;

/** A batch publisher as the relay calls it. */
export function callBatch<T extends object>(publish: PublishBatch<T>): PublishCall<T> {
  return async (messages, signal, report) => {
    const outcomes: unknown = await publish(messages, signal);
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
  handlers: Handlers<T>,
  turn: { readonly runtime: Runtime; readonly messages: number; readonly ms: number },
): PublishCall<T> {
  const known = Object.keys(handlers);
  return async (messages, signal, report, before) => {
    const endsAt = turn.runtime.monotonic() + turn.ms;
    for (const [index, message] of messages.entries()) {
      signal.throwIfAborted();
      if (index >= turn.messages && turn.runtime.monotonic() >= endsAt) return;
      // The handler of a message's topic takes that topic's messages: the pair that the index type cannot express.
      const handler = Object.hasOwn(handlers, message.topic)
        ? (handlers[message.topic] as MessageHandler | undefined)
        : undefined;
      const preparing = before(index);
      if (preparing !== undefined) await preparing;
      signal.throwIfAborted();
      try {
        if (handler === undefined) throw new NoHandlerError(message.topic, known);
        await withSpan(
          () => processSpan(message),
          () => handler(message, signal),
        );
      } catch (failed) {
        report(index, { failed });
        return;
      }
      report(index, 'published');
    }
  };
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
