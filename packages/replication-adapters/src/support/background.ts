import type { Runtime } from '@quorate/runtime';
import { type Loop, type LoopOptions, startLoop } from '@quorate/runtime/internal';
import type { FailureReporter } from './failures.js';

/** Each request and each call to a store has its own deadline. This one ends a turn that hangs in a user's function. */
const TURN_TIMEOUT_MS = 600_000;

/** Starts background work of a node, which does not keep the process alive. */
export function inBackground(
  { runtime, report }: { readonly runtime: Runtime; readonly report: FailureReporter },
  options: Pick<LoopOptions, 'what' | 'turn' | 'backoff' | 'firstDelayMs'>,
): Loop {
  return startLoop({ runtime, report, turnTimeoutMs: TURN_TIMEOUT_MS, keepAlive: false, ...options });
}
