import { abortable, deadline, DeadlineError, errorCode, type Runtime, sleep } from '@quorate/runtime';
import { DEFAULT_TIMEOUT_MS } from '../call.js';
import type { CallOptions, UpdateOptions, Updater, UpdateResult } from '../data-contract.js';
import { ReplicationError } from '../errors.js';
import { expiryOption } from './input.js';
import type { DataSource } from './source.js';

/** The longest pause after a conflict, in milliseconds. */
const MAX_PAUSE_MS = 64;

/** Reads, changes and writes keys. The updates of one key on one node take turns, so only other nodes cause conflicts. */
export class Updates<T> {
  readonly #lastTurns = new Map<string, Promise<unknown>>();

  constructor(
    private readonly runtime: Runtime,
    private readonly source: () => DataSource<T>,
  ) {}

  run(key: string, change: Updater<T>, options: UpdateOptions): Promise<UpdateResult<T>> {
    const before = this.#lastTurns.get(key) ?? Promise.resolve();
    const result = this.#update(key, change, options, before);
    const turn = Promise.allSettled([before, result]).then(() => {
      if (this.#lastTurns.get(key) === turn) this.#lastTurns.delete(key);
    });
    this.#lastTurns.set(key, turn);
    return result;
  }

  async #update(
    key: string,
    change: Updater<T>,
    options: UpdateOptions,
    turn: Promise<unknown>,
  ): Promise<UpdateResult<T>> {
    const { runtime } = this;
    const { timeoutMs = DEFAULT_TIMEOUT_MS, signal, ack } = options;
    const wanted = expiryOption(options, runtime);
    using limit = deadline(runtime, timeoutMs, { signal });
    const step = (): CallOptions => ({
      timeoutMs: Math.max(1, limit.remainingMs()),
      ...(signal && { signal }),
    });
    const wait = (others: Promise<unknown>): Promise<unknown> =>
      abortable(others, limit.signal).catch((error: unknown) => {
        throw error instanceof DeadlineError ? tooBusy(key, timeoutMs) : error;
      });
    await wait(turn);
    for (let attempt = 0; ; attempt++) {
      const draft = await this.source().draft(key, step());
      if (limit.signal.reason instanceof DeadlineError) throw tooBusy(key, timeoutMs);
      const value = await abortable(Promise.resolve(change(draft.value)), limit.signal);
      const kept = options.expiresAt === null ? undefined : draft.expiresAt;
      const expiry = value === undefined ? undefined : (wanted ?? (kept && { atMs: kept.getTime() }));
      try {
        return { ...(await draft.replace(value, expiry, { ...step(), ...(ack && { ack }) })), value };
      } catch (error) {
        // After any other failure the write may have taken effect, and must not be made twice.
        if (errorCode(error) !== 'VERSION_CONFLICT') throw error;
      }
      await wait(sleep(runtime, runtime.random() * Math.min(MAX_PAUSE_MS, 2 ** attempt)));
    }
  }
}

function tooBusy(key: string, timeoutMs: number): ReplicationError {
  return new ReplicationError(
    'VERSION_CONFLICT',
    `other writes of ${JSON.stringify(key)} came first for ${String(timeoutMs)} ms, and nothing was written; try again`,
  );
}
