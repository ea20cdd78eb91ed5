import { BrokerError } from '@quorate/brokers';
import { describeError } from '@quorate/runtime';
import { isError } from '@quorate/runtime/internal';
import type { KafkaClient, KafkaJoin } from './client.js';

const MAX_DEPTH = 10;
const NO_ANSWER = /transport failure|timed out|waiting for coordinator|DEADLINE_EXCEEDED|LEASE_LOST/i;
const LIMIT = /policy violation|satisfy the configured policy|throttling quota/i;

/** A client's error in words. `@platformatic/kafka` hides the server's reason in nested lists of attempts. */
function reasonOf(error: unknown): string {
  let text = describeError(error);
  for (let [inner, depth] = [error, 0]; isError(inner) && depth < MAX_DEPTH; depth++) {
    if (depth > 0 && !text.includes(inner.message)) text += `: ${inner.message}`;
    inner = (inner as { errors?: readonly unknown[] }).errors?.at(-1) ?? inner.cause;
  }
  return text;
}

/** The error for a call of a client that has failed. */
export function clientFailure(client: KafkaClient, what: string, cause: unknown): BrokerError {
  if (cause instanceof BrokerError) return cause;
  const reason = reasonOf(cause);
  const isUnclear = client.hidesRefusedLogins === true && NO_ANSWER.test(reason);
  const hint = isUnclear ? " (the server does not answer, or has refused this client's authentication)" : '';
  const advice = LIMIT.test(reason)
    ? ' (this is a limit of the cluster or your plan: remove unused topics, or have it raised)'
    : '';
  return new BrokerError('BROKER_UNAVAILABLE', `${what} failed: ${reason}${hint}${advice}`, { cause });
}

/** Whether the server has refused the account, or found no ACL for it. The clients share no code for that. */
export function isRefusal(error: unknown): boolean {
  return /authori[sz]ation failed|authentication (?:failed|failure|error)/i.test(reasonOf(error));
}

/** Whether the server does not know a topic. It also says so while it creates one. */
export function isUnknownTopic(error: unknown): boolean {
  return /unknown topic|does not host this topic/i.test(reasonOf(error));
}

/** Whether a group's coordinator is still loading its state, as after a start of the server. */
export function isLoading(error: unknown): boolean {
  return /coordinator (?:is loading|load in progress)/i.test(reasonOf(error));
}

/** Whether a batch exceeds the `max.message.bytes` of its topic. */
export function isTooLarge(error: unknown): boolean {
  return /message size too large|larger than the max message size/i.test(reasonOf(error));
}

/** Wraps a method that a client does not promise to have, and reports if it is missing. */
export function intercept<T extends object, K extends keyof T>(
  { failed }: KafkaJoin,
  target: T | undefined,
  name: K,
  wrap: (original: T[K]) => T[K],
): void {
  const original = target?.[name];
  const lack = `the client lacks ${String(name)}, so a rebalance, a loss or an error may pass unnoticed; install a tested version`;
  if (target && typeof original === 'function') target[name] = wrap(original.bind(target) as T[K]);
  else failed?.(new BrokerError('BROKER_UNSUPPORTED', lack));
}
