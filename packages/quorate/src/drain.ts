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
}

/** See `Quorate.drain`. */
export function drainAll(
  runtime: Runtime,
  parts: DrainedParts,
  options: DrainOptions | undefined,
): Promise<DrainResult | undefined> {
  const { jobs, schedules, coordinator, relay, calls } = parts;
  const results = new Map<Drainable | undefined, DrainResult | undefined>();
  let schedulesDueAt = Infinity;

  // A handler may begin or signal a saga before it fails, and a saga may publish an event. A failure alone does not drain the relay
  // again, because a short backoff would then keep the drain going.
  const causes = [
    { part: coordinator, count: () => calls.begun + calls.succeeded },
    { part: relay, count: () => workOf(coordinator).runCounts().drained + calls.succeeded },
  ];

  async function work(limit: DrainLimit | undefined): Promise<void> {
    const step = (...drained: (Drainable | undefined)[]): Promise<(DrainResult | undefined)[]> =>
      drainStep(runtime, parts, drained, limit);
    // With a limit the parts begin side by side, or the backlog of one would use up the time of the others in every call.
    await (limit === undefined ? step(jobs, schedules) : step(jobs, schedules, coordinator, relay));
    const seen = new Map<Drainable | undefined, number>();
    const mayHaveWork = ({ part, count }: (typeof causes)[number]): boolean => seen.get(part) !== count();
    while (causes.some(mayHaveWork))
      for (const cause of causes) {
        if (!mayHaveWork(cause)) continue;
        seen.set(cause.part, cause.count());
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
