import type { Runtime } from '@quorate/runtime';
import type { VirtualRuntime } from '@quorate/runtime/virtual';

/** The runtime of one process whose event loop can be blocked: time passes, and its timers run only afterwards. */
export function blockingRuntime(clock: VirtualRuntime): Runtime & { block(ms: number): Promise<void> } {
  let late: Set<() => void> | undefined;
  return {
    now: () => clock.now(),
    monotonic: () => clock.monotonic(),
    random: () => clock.random(),
    randomBytes: (...call) => clock.randomBytes(...call),
    setTimer(delayMs, run, options) {
      let isCancelled = false;
      const runUnlessCancelled = (): void => {
        if (!isCancelled) run();
      };
      const timer = clock.setTimer(delayMs, () => (late ? late.add(runUnlessCancelled) : run()), options);
      return {
        cancel() {
          isCancelled = true;
          timer.cancel();
        },
      };
    },
    async block(ms) {
      const due = (late = new Set());
      await clock.advance(ms);
      late = undefined;
      for (const run of due) clock.setTimer(0, run);
      await clock.advance(0);
    },
  };
}
