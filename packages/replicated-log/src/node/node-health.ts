import type { LogStorage } from '@quorate/durable-log';
import type { Health, Runtime } from '@quorate/runtime';
import { HealthTracker, worstHealth } from '@quorate/runtime/internal';
import type { NodeId } from '@quorate/transport';
import { refusal } from '../errors.js';
import type { Troubles } from './troubles.js';

/** The health of a node: whether it runs, knows a leader, has troubles, and reaches its storage. */
export class NodeHealth {
  readonly #leader: HealthTracker;
  readonly #troubles: HealthTracker;
  readonly #cluster: HealthTracker;
  readonly #storage: LogStorage;
  #hasLeader = true;

  constructor(runtime: Runtime, storage: LogStorage) {
    this.#leader = new HealthTracker(runtime);
    // A node goes on serving with any of its troubles.
    this.#troubles = new HealthTracker(runtime, { stalledAfterMs: Number.POSITIVE_INFINITY });
    this.#cluster = new HealthTracker(runtime);
    this.#storage = storage;
  }

  /** Called at each tick. */
  observe(leader: NodeId | undefined, troubles: Troubles): void {
    if (leader !== undefined) this.#leader.succeeded();
    else if (this.#hasLeader) this.#leader.failed(refusal('not-leader'));
    this.#hasLeader = leader !== undefined;
    const [trouble] = troubles.all;
    if (trouble === undefined) this.#troubles.succeeded();
    else this.#troubles.failed(trouble.error);
  }

  stopped(reason: Error): void {
    this.#leader.stopped(reason);
  }

  /** `foreign` is the error of all calls while the log may be another cluster's. */
  health(foreign: Error | undefined): Health {
    if (foreign === undefined) this.#cluster.succeeded();
    else this.#cluster.stopped(foreign);
    return worstHealth(
      this.#leader.health(),
      this.#cluster.health(),
      this.#troubles.health(),
      this.#storage.health?.(),
    );
  }
}
