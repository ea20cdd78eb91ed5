/** The new loads that `serveTarget` keeps open between requests: at most one for each run. */
import type { Runtime, Timer } from '@quorate/runtime';
import type { ChangeBatch, Conflict, SyncTarget } from '../contract.js';
import { WholeCall } from '../run/whole-call.js';

/** Places a request within a load. */
export interface LoadPart {
  readonly id: string;
  /** Counts from zero. */
  readonly number: number;
  /** The time for each part, and between two parts. */
  readonly timeoutMs: number;
}

interface OpenLoad<Row> {
  readonly id: string;
  readonly call: WholeCall<Row>;
  /** Whether it is of all tables. It then holds the run's position, so no other batch can be stored. */
  readonly isWhole: boolean;
  /** The number of the next part; undefined while one is being stored. */
  next: number | undefined;
  timer: Timer | undefined;
}

/** Gives the parts of each load to one call of the target's `receiveWhole`. */
export class ServedLoads<Row> {
  readonly #open = new Map<string, OpenLoad<Row>>();

  constructor(
    private readonly target: SyncTarget<Row>,
    private readonly runtime: Runtime,
  ) {}

  /** Stores a part. Resolves with undefined, and stores nothing, unless the part begins a load or is the next of the open one. */
  async add(
    name: string,
    part: LoadPart,
    batch: ChangeBatch<Row>,
    after: string | undefined,
  ): Promise<readonly Conflict<Row>[] | undefined> {
    const { id, number, timeoutMs } = part;
    if (number === 0 && this.#open.get(name)?.id !== id)
      this.#begin(name, part, batch.reload === undefined, after);
    const load = this.#open.get(name);
    if (load?.id !== id || load.next !== number) return undefined;
    load.next = undefined;
    load.timer?.cancel();
    try {
      const conflicts = await load.call.add(batch, timeoutMs);
      if (batch.more !== true) this.cancel(name, id);
      else load.timer = this.runtime.setTimer(timeoutMs, () => this.cancel(name, id));
      load.next = number + 1;
      return conflicts;
    } catch (error) {
      this.cancel(name, id);
      throw error;
    }
  }

  /** Gives a load up, if it is still open. */
  cancel(name: string, id: string | undefined): void {
    const load = this.#open.get(name);
    if (load === undefined || load.id !== id) return;
    this.#open.delete(name);
    load.timer?.cancel();
    load.call.cancel();
  }

  /** Gives up a load of all tables. Another batch of its run shows that the sender has left it. */
  cancelWhole(name: string): void {
    const load = this.#open.get(name);
    if (load?.isWhole === true) this.cancel(name, load.id);
  }

  #begin(name: string, { id, timeoutMs }: LoadPart, isWhole: boolean, after: string | undefined): void {
    const { target, runtime } = this;
    if (target.receiveWhole === undefined) return;
    const receiveWhole = target.receiveWhole.bind(target);
    this.cancel(name, this.#open.get(name)?.id);
    const call = new WholeCall<Row>(runtime, undefined, (batches, signal) =>
      receiveWhole(name, batches, after, { signal, timeoutMs }),
    );
    this.#open.set(name, { id, call, isWhole, next: 0, timer: undefined });
  }
}
