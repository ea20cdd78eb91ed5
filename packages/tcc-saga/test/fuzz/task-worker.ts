// A worker with one slot, whose attempts stand still until the trial gives them an outcome.
import { abortable, deferred, NonRetryableError, RetryAfterError } from '@quorate/runtime';
import * as today from '@quorate/tcc-saga';
import type { Setup } from './task-draws.js';
import { type Input, type Outcome, WAIT_MS } from './task-model.js';
import type { TaskSite } from './task-sites.js';

export interface Attempt {
  readonly id: string;
  readonly seen: { readonly input: Input; readonly attempt: number; readonly tenant: string | undefined };
  readonly end: (outcome: Outcome) => Promise<void>;
}

export interface Queue {
  readonly site: TaskSite;
  readonly name: string;
  readonly setup: Setup;
  /** The hooks that were called. */
  readonly hooks: string[];
}

export interface Worker {
  /** Drains up to the next attempt. Resolves with undefined if the drain ends without one. */
  readonly next: () => Promise<Attempt | undefined>;
  readonly close: () => Promise<void>;
}

const LONG_MS = 600_000;
const UNSTORABLE = {
  toJSON(): never {
    throw new Error('<unstorable>');
  },
};

export function coordinatorOptions({ db, runtime }: TaskSite) {
  const times = { leaseMs: LONG_MS, timeoutMs: LONG_MS, pollMs: LONG_MS };
  return { db, ...times, ...(runtime && { runtime }), onError: () => undefined };
}

export function declarationOf({ name, setup }: Queue, kit = today): today.TaskDeclaration<Input> {
  const { version, deadlineMs, limit } = setup;
  return kit.declareTask<Input>(name, {
    ...(version && { version }),
    ...(deadlineMs && { deadlineMs }),
    ...(limit && { limit: limit === 'key' ? { perKey: 1, key: ({ key }) => key } : { total: limit } }),
  });
}

export function openWorker(queue: Queue, earlier: TaskSite['earlier'], usesRetry: boolean): Worker {
  const { kit = today, db = queue.site.db } = earlier ?? {};
  let arrival = deferred<Attempt>();
  let drain: Promise<undefined> | undefined;
  let tenant: string | undefined;

  async function run(input: Input, context: today.TaskContext): Promise<unknown> {
    const decided = deferred<Outcome>();
    async function end(outcome: Outcome): Promise<void> {
      decided.resolve(outcome);
      if (outcome === 'shutdown') await close();
    }
    arrival.resolve({ id: context.id, seen: { input, attempt: context.attempt, tenant }, end });
    const outcome = await decided.promise;
    if (outcome === 'shutdown') await abortable(deferred().promise, context.signal);
    if (outcome === 'throw') throw new Error('<throw>');
    if (outcome === 'give up') throw new NonRetryableError('<give up>');
    if (outcome === 'poll')
      throw new RetryAfterError(WAIT_MS, { usesAttempt: false, cause: new Error('<poll>') });
    return outcome === 'return' ? input.ticket : UNSTORABLE;
  }

  const coordinator = kit.createCoordinator({
    ...coordinatorOptions({ ...queue.site, db }),
    definitions: [kit.defineTask(declarationOf(queue, kit), run, optionsOf(queue, usesRetry))],
    restoreContext(headers, work) {
      tenant = headers.tenant;
      return work();
    },
  });
  const close = (): Promise<void> => coordinator.close({ drainMs: 0 });

  async function next(): Promise<Attempt | undefined> {
    drain ??= coordinator.drain().then(() => undefined);
    const attempt = await Promise.race([arrival.promise, drain]);
    if (attempt === undefined) drain = undefined;
    [arrival, tenant] = [deferred<Attempt>(), undefined];
    return attempt;
  }
  return { next, close };
}

function optionsOf({ setup, hooks }: Queue, usesRetry: boolean): today.TaskOptions<Input, unknown> {
  const { backoffMs, maxAttempts, timeoutMs, abortGraceMs, concurrency, rateLimit } = setup;
  const backoff = { minMs: backoffMs, maxMs: backoffMs, jitter: 'none' } as const;
  const byKey = { limit: 1, key: ({ input }: { input: Input }) => input.key };
  const hook =
    (name: string) =>
    (_: unknown, { id, input }: { id: string; input: Input }) =>
      hooks.push(`${name} ${id} ${String(input.ticket)}`);
  return {
    localConcurrency: 1,
    ...(usesRetry
      ? { retry: { ...backoff, ...(maxAttempts && { attempts: maxAttempts }) } }
      : { backoff, ...(maxAttempts && { maxAttempts }) }),
    ...(timeoutMs && { timeoutMs }),
    ...(abortGraceMs && { abortGraceMs }),
    ...(concurrency && { concurrency: concurrency === 'key' ? byKey : concurrency }),
    ...(rateLimit && {
      rateLimit: { perMs: LONG_MS, ...(rateLimit === 'key' ? byKey : { limit: rateLimit }) },
    }),
    ...(setup.hooks && {
      onCompleted: hook('onCompleted'),
      onFailed: hook('onFailed'),
      onCompensated: hook('onCompensated'),
    }),
  };
}
