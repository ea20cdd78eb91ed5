import { type Runtime, sleep } from '@quorate/runtime';

/** The node as its {@link Pump} sees it. */
export interface PumpHost {
  readonly runtime: Runtime;
  readonly stopped: AbortSignal;
  /** Whether the timers of the process are late. */
  isOverdue(): boolean;
  hasEffects(): boolean;
  /** Takes the effects of the core once, and executes them. */
  execute(): void;
  /** Called after each run. */
  ran(): void;
}

/** How long a node executes effects before it lets the event loop turn. */
const RUN_MS = 10;

/** Decides when a node executes the effects of its core. */
export class Pump {
  readonly #host: PumpHost;
  #isDue = false;
  /** Whether timers and sockets have their turn within a long run, such as the replay after a restart. */
  #isPaused = false;

  constructor(host: PumpHost) {
    this.#host = host;
  }

  /** Runs at the end of this turn, so that inputs that arrive together are sent together. */
  wake(): void {
    const { runtime, stopped } = this.#host;
    if (this.#isDue || stopped.aborted) return;
    this.#isDue = true;
    // Storage and network in memory answer without a turn of the event loop. Calls that follow each other would then
    // keep all timers of the process from running.
    if (this.#host.isOverdue()) runtime.setTimer(0, this.#woken, { keepAlive: true });
    else queueMicrotask(this.#woken);
  }

  /** Executes effects now: all of them, or at least the first and then the rest after a pause. */
  run(): void {
    const host = this.#host;
    const endsAt = host.runtime.monotonic() + RUN_MS;
    for (let isFirst = true; !host.stopped.aborted && host.hasEffects(); isFirst = false) {
      if (!isFirst && host.runtime.monotonic() > endsAt) {
        this.#isPaused = true;
        host.runtime.setTimer(0, this.#resume, { keepAlive: true });
        break;
      }
      host.execute();
    }
    if (!host.stopped.aborted) host.ran();
  }

  /** Resolves when `holds` is true, or the pump has nothing left to do. Sets no timer if one run is enough. */
  async until(holds: () => boolean): Promise<void> {
    await Promise.resolve();
    while ((this.#isDue || this.#isPaused) && !holds()) await sleep(this.#host.runtime, 0);
  }

  readonly #woken = (): void => {
    this.#isDue = false;
    if (!this.#isPaused) this.run();
  };

  readonly #resume = (): void => {
    this.#isPaused = false;
    this.run();
  };
}
