/** The key of a virtual runtime's count of the timers that it has run. Its time does not move between those of one instant. */
export const TIMERS_RUN: unique symbol = /* @__PURE__ */ Symbol.for('@quorate/runtime#timersRun');

/** A runtime that may count its timers. */
export interface CountsTimers {
  readonly [TIMERS_RUN]?: () => number;
}
