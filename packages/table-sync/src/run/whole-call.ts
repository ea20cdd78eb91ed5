/** One call of a target's `receiveWhole`, which is given its batches one at a time. */
import { abortable, type Deferred, deferred, linkSignals, type Runtime } from '@quorate/runtime';
import { withDeadline } from '@quorate/runtime/internal';
import { OutboxError } from '../errors.js';
import type { ChangeBatch, Conflict } from '../contract.js';

type Conflicts<Row> = readonly Conflict<Row>[];

/** The call begins with the first batch and ends with one without `more`. A deadline runs only while the target has a batch. */
export class WholeCall<Row> {
  /** Whether the target waits for the next batch. */
  isWaiting = false;
  readonly #cancelled = new AbortController();
  readonly #linked: ReturnType<typeof linkSignals>;
  #next = deferred<ChangeBatch<Row>>();
  #stored: Deferred<Conflicts<Row>> | undefined;
  #hasBegun = false;
  #failure: { readonly error: unknown } | undefined;

  constructor(
    private readonly runtime: Runtime,
    abandon: AbortSignal | undefined,
    private readonly call: (
      batches: AsyncIterable<ChangeBatch<Row>>,
      signal: AbortSignal,
    ) => Promise<Conflicts<Row>>,
  ) {
    this.#linked = linkSignals(abandon, this.#cancelled.signal);
  }

  /** Resolves once the target asks for the next batch, and for the last one with the conflicts of the whole call. */
  async add(batch: ChangeBatch<Row>, timeoutMs: number): Promise<Conflicts<Row>> {
    if (this.#failure !== undefined) throw this.#failure.error;
    const { signal } = this.#linked;
    const stored = (this.#stored = deferred());
    this.isWaiting = false;
    this.#next.resolve(batch);
    if (!this.#hasBegun) this.#begin(signal);
    try {
      const limits = { timeoutMs, signal, what: 'a call of the target' };
      return await withDeadline(this.runtime, limits, () => stored.promise);
    } catch (error) {
      this.cancel(error);
      throw error;
    } finally {
      this.#stored = undefined;
      if (batch.more !== true) this.cancel();
    }
  }

  /** Makes the target store nothing, unless it has done so already. */
  cancel(reason: unknown = new OutboxError('SYNC_INTERRUPTED', 'the run has given these batches up')): void {
    this.#cancelled.abort(reason);
    this.#linked[Symbol.dispose]();
  }

  #begin(signal: AbortSignal): void {
    this.#hasBegun = true;
    this.call(this.#batches(signal), signal).then(
      (conflicts) => this.#stored?.resolve(conflicts),
      (error: unknown) => {
        this.#failure = { error };
        this.#stored?.reject(error);
      },
    );
  }

  async *#batches(signal: AbortSignal): AsyncGenerator<ChangeBatch<Row>> {
    for (;;) {
      const batch = await abortable(this.#next.promise, signal);
      this.#next = deferred();
      yield batch;
      if (batch.more !== true) return;
      this.isWaiting = true;
      this.#stored?.resolve([]);
    }
  }
}
