/** Lets the errors by which a handler chooses its next attempt decide the verdict. */
import { unsuppressed } from '@quorate/runtime/internal';
import type { CallJudge, Deliverable, PublishOutcome, Verdict } from '../../core/delivery.js';
import { neverBegan } from '../../inbox/work-not-begun.js';
import { NonRetryableError, RetryAfterError } from '../../retry-errors.js';

/** The verdict on a message, or undefined if it has one already. The delay of a whole batch `isFree` of an attempt. */
export function verdictOn<M extends Deliverable>(
  judge: CallJudge<M>,
  message: M,
  outcome: PublishOutcome,
  isFree = false,
): Verdict | undefined {
  if (typeof outcome !== 'object') return judge.judge(message, outcome);
  const { failed } = outcome;
  const error = unsuppressed(failed);
  if (error instanceof NonRetryableError) return judge.judge(message, { failed, retryAfterMs: Infinity });
  if (error instanceof RetryAfterError)
    return judge.judge(message, outcome, isFree || !error.usesAttempt, error.retryAfterMs);
  return judge.judge(message, outcome, neverBegan(failed));
}

/** Whether an error only asks for a wait, and says that nothing is wrong. */
export function isWaiting(thrown: unknown): boolean {
  const error = unsuppressed(thrown);
  return error instanceof RetryAfterError && !error.usesAttempt;
}
