/**
 * One step of a drain. Its code may await a task or a saga, which may in turn need an event, and a later step would come too late
 * for those. So while code runs and a wait that it has begun is open, the coordinator and the relay are drained beside it.
 */
import type { Scheduler, TableRelay } from '@quorate/outbox';
import { deferred, type DrainResult, type ErrorReporter, onAbort, type Runtime } from '@quorate/runtime';
import { type DrainLimit, unstoppableDeadline } from '@quorate/runtime/internal';
import type { Coordinator } from '@quorate/tcc-saga';
import { isDrainedCode, startMarking, workOf } from '@quorate/tcc-saga/internal';
import type { JobLocks } from './job-locks.js';

/** A part that has work. */
export type Drainable = Pick<Scheduler, 'drain'>;

/** The parts that a step watches. */
export interface StepParts {
  readonly coordinator: Coordinator;
  readonly relay: TableRelay | undefined;
  readonly jobLocks: Pick<JobLocks, 'hasRuns'>;
  readonly report: ErrorReporter;
  /** False if started workers take the awaited work, and once a stop or a close has interrupted the drain. */
  readonly isOnlyWorker: () => boolean;
}

/** The pause between two polls for awaited work. It doubles, and starts again with each new wait. */
const PAUSE_MS = { first: 10, most: 1_000 };

/** Drains `drained` side by side, and returns their results. Nothing that it has begun still runs afterwards. */
export async function drainStep(
  runtime: Runtime,
  { coordinator, relay, jobLocks, report, isOnlyWorker }: StepParts,
  drained: readonly (Drainable | undefined)[],
  limit: DrainLimit | undefined,
): Promise<(DrainResult | undefined)[]> {
  const work = workOf(coordinator);
  const running = new Set<Drainable>();
  let changed = deferred();
  let pauseMs = PAUSE_MS.most;
  let isPollDue = false;
  let waits = 0;

  async function drain(part: Drainable | undefined): Promise<DrainResult | undefined> {
    if (part === undefined) return undefined;
    running.add(part);
    try {
      if (limit !== undefined) return await part.drain({ signal: limit.stop, drainMs: limit.drainMs });
      await part.drain();
      return undefined;
    } finally {
      running.delete(part);
      if (running.size === 0) changed.resolve();
    }
  }

  const mayPoll = (): boolean => waits > 0 && limit?.stop.aborted !== true && isOnlyWorker();
  const runsCode = (): boolean =>
    jobLocks.hasRuns || work.runCounts().held > 0 || (relay?.status().inFlight ?? 0) > 0;
  const failed = (error: unknown): void => {
    if (isOnlyWorker()) report(error, 'draining awaited work failed, and will be repeated');
  };
  using _marks = startMarking();
  using _waits = work.shutdown.onWait((ended) => {
    // The wait of another caller in the process must not change the drain's order.
    if (!isDrainedCode()) return;
    waits++;
    void ended.then(() => waits--);
    [isPollDue, pauseMs] = [true, PAUSE_MS.first];
    changed.resolve();
  });

  const outcomes = Promise.allSettled(drained.map(drain));
  while (running.size > 0) {
    changed = deferred();
    if (isPollDue && mayPoll() && runsCode())
      for (const part of relay === undefined ? [coordinator] : [coordinator, relay])
        if (running.has(part)) part.wake();
        else drain(part).catch(failed);
    isPollDue = false;
    if (!mayPoll()) await changed.promise;
    else if (await outlasts(runtime, changed.promise, pauseMs))
      [isPollDue, pauseMs] = [true, Math.min(PAUSE_MS.most, 2 * pauseMs)];
  }
  return (await outcomes).map((one) => {
    if (one.status === 'rejected') throw one.reason;
    return one.value;
  });
}

/** Whether `ms` pass before `event`. If the clock of a test stands still, real time counts. */
async function outlasts(runtime: Runtime, event: Promise<void>, ms: number): Promise<boolean> {
  using pause = unstoppableDeadline(runtime, ms, new AbortController().signal, { checks: 1, everyMs: ms });
  const passed = deferred<boolean>();
  onAbort(pause.signal, () => passed.resolve(true));
  return await Promise.race([event.then(() => false), passed.promise]);
}
