// The processes that work on the sagas of one trial.
import { type Coordinator, createCoordinator, type FunctionSaga } from '@quorate/tcc-saga';
import type { World } from './worlds.js';

export class Workers {
  #version = 1;
  #running: { readonly coordinator: Coordinator; isAlive: boolean }[] = [];

  constructor(
    private readonly world: World,
    private readonly definitionsOf: (version: number) => readonly FunctionSaga[],
    private readonly count: number,
  ) {}

  /** Starts those that are missing. */
  start(): void {
    const { runtime, slowness, connect } = this.world;
    while (this.#running.length < this.count) {
      const coordinator = createCoordinator({
        db: connect(() => worker.isAlive),
        definitions: this.definitionsOf(this.#version),
        ...{ runtime, leaseMs: 300 * slowness, pollMs: 100 * slowness, onError: () => undefined },
      });
      const worker = { coordinator, isAlive: true };
      this.#running.push(worker);
      void coordinator.start().then(undefined, () => undefined);
    }
  }

  get coordinators(): Coordinator[] {
    return this.#running.map(({ coordinator }) => coordinator);
  }

  kill(count = this.count): void {
    for (const worker of this.#running.splice(0, count)) {
      worker.isAlive = false;
      void worker.coordinator.close({ drainMs: 0 });
    }
  }

  /** Closes all in order, so that the next ones have a new version. */
  async retire(drainMs: number): Promise<void> {
    const closing = new Set(this.#running.splice(0));
    for (const worker of closing)
      void worker.coordinator.close({ drainMs }).then(() => closing.delete(worker));
    while (closing.size > 0) await this.world.pass(20);
    this.#version++;
  }
}
