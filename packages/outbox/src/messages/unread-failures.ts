/**
 * Keeps a handler from losing a message that it has passed to `broker.publish`, which returns its failures.
 *
 * The rule: a failure that the handler has not read by its end is the handler's own. A handler that reads it decides for itself.
 */
import { processWide } from '@quorate/runtime/internal';
import type { PublishOutcome } from '../core/delivery.js';

interface Failure {
  readonly error: unknown;
  isRead: boolean;
}

const MAX_PER_OBJECT = 100;
/** By the objects that lead from a handler to its call of the broker. The two may come from different bundles. */
const failures = /* @__PURE__ */ processWide(
  'outbox#unread-failures',
  () => new WeakMap<object, Failure[]>(),
);

/** Returns the outcomes of a publish. If one is a failure, notes it under the result and under each of the `inputs`. */
export function watchOutcomes(
  outcomes: readonly PublishOutcome[],
  inputs: () => readonly unknown[],
): readonly PublishOutcome[] {
  const at = outcomes.findIndex((one) => typeof one === 'object');
  const outcome = outcomes[at];
  if (typeof outcome !== 'object') return outcomes;
  const failure: Failure = { error: outcome.failed, isRead: false };
  const watched = new Proxy(outcomes, {
    get(target, property) {
      if (property === String(at)) failure.isRead = true;
      return Reflect.get(target, property) as unknown;
    },
  });
  for (const link of [watched, ...inputs()]) {
    if (typeof link !== 'object' || link === null) continue;
    // A signal may live for long, so its list is bounded.
    const unread = failures.get(link)?.filter(({ isRead }) => !isRead) ?? [];
    failures.set(link, [...unread.slice(0, MAX_PER_OBJECT - 1), failure]);
  }
  return watched;
}

/** Throws an unread failure that was noted under what a handler has got or returned. */
export function throwUnreadFailure(...links: readonly unknown[]): void {
  for (const link of links) {
    const unread = failures.get(link as object)?.find(({ isRead }) => !isRead);
    if (unread !== undefined) throw unread.error;
  }
}
