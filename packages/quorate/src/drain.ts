/** The drain of all parts together. */
import type { Scheduler, Schedules } from '@quorate/outbox';
import type { DrainOptions, DrainResult, Runtime } from '@quorate/runtime';
import { type DrainLimit, limitedDrain } from '@quorate/runtime/internal';
import { workOf } from '@quorate/tcc-saga/internal';
import { type Drainable, drainStep, type StepParts } from './drain-step.js';
import type { HandlerCalls } from './events.js';

/** The parts that have work. */
export interface DrainedParts extends StepParts {
  readonly jobs: Scheduler | undefined;
  readonly schedules: Pick<Schedules, 'drain' | 'nextDueMs'> | undefined;
  readonly calls: Readonly<HandlerCalls>;
  /** The number of calls that have published events so far. */
  readonly published: () => number;
}

/** The counts of all that may cause work. */
interface Counts extends Readonly<HandlerCalls> {
  readonly runs: number;
  readonly published: number;
}

/** See `Quorate.drain`. */
export function drainAll(
  runtime: Runtime,
  parts: DrainedParts,
  options: DrainOptions | undefined,
): Promise<DrainResult | undefined> {
  const { jobs, schedules, coordinator, relay, calls, published } = parts;
  const results = new Map<Drainable | undefined, DrainResult | undefined>();
  let schedulesDueAt = Infinity;

  const count = (): Counts => ({
    ...calls,
    runs: workOf(coordinator).runCounts().drained,
    published: published(),
  });
  // A handler may begin or signal a saga before it fails, and a saga may publish an event. Drain the relay again only if a handler
  // succeeded, or a saga ran and published. Otherwise the retries of a handler and of a task would keep each other going.
  const causes = [
    {
      part: coordinator,
      isCaused: (then: Counts, now: Counts) => now.begun > then.begun || now.succeeded > then.succeeded,
    },
    {
      part: relay,
      isCaused: (then: Counts, now: Counts) =>
        now.succeeded > then.succeeded || (now.runs > then.runs && now.published > then.published),
    },
  ];

  async function work(limit: DrainLimit | undefined): Promise<void> {
    const step = (...drained: (Drainable | undefined)[]): Promise<(DrainResult | undefined)[]> =>
      drainStep(runtime, parts, drained, limit);
    // With a limit the parts begin side by side, or the backlog of one would use up the time of the others in every call.
    await (limit === undefined ? step(jobs, schedules) : step(jobs, schedules, coordinator, relay));
    const seen = new Map<Drainable | undefined, Counts>();
    const mayHaveWork = ({ part, isCaused }: (typeof causes)[number]): boolean => {
      const then = seen.get(part);
      return then === undefined || isCaused(then, count());
    };
    while (causes.some(mayHaveWork))
      for (const cause of causes) {
        if (!mayHaveWork(cause)) continue;
        seen.set(cause.part, count());
        results.set(cause.part, (await step(cause.part))[0]);
      }
    // Any of them may have set a schedule.
    schedulesDueAt = runtime.now() + ((await schedules?.nextDueMs()) ?? Infinity);
  }

  const msUntil = (result: DrainResult | undefined): number =>
    result?.workLeft === true ? 0 : (result?.nextDueAt?.getTime() ?? Infinity) - runtime.now();
  const nextDueMs = (): number =>
    Math.min(
      jobs?.nextDueMs() ?? Infinity,
      schedulesDueAt - runtime.now(),
      ...[...results.values()].map(msUntil),
    );
  return limitedDrain(runtime, options, { work, nextDueMs });
}
