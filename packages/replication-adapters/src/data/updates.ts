import { abortable, deadline, DeadlineError, errorCode, type Runtime, sleep } from '@quorate/runtime';
import { DEFAULT_TIMEOUT_MS } from '../support/call.js';
import type { CallOptions, UpdateOptions, Updater, UpdateResult } from './contract.js';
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
    let conflict: unknown;
    /** Waits for a step before the write. */
    const wait = <R>(work: Promise<R>): Promise<R> =>
      abortable(work, limit.signal).catch((error: unknown) => {
        throw isOver(error) ? tooLate(key, timeoutMs, conflict) : error;
      });
    const isOver = (error: unknown): boolean =>
      error instanceof DeadlineError && error === limit.signal.reason && error !== signal?.reason;
    await wait(turn);
    for (let attempt = 0; ; attempt++) {
      const draft = await this.source().draft(key, step());
      if (isOver(limit.signal.reason)) throw tooLate(key, timeoutMs, conflict);
      const value = await wait(Promise.resolve(change(draft.value)));
      const kept = options.expiresAt === null ? undefined : draft.expiresAt;
      const expiry = value === undefined ? undefined : (wanted ?? (kept && { atMs: kept.getTime() }));
      try {
        return { ...(await draft.replace(value, expiry, { ...step(), ...(ack && { ack }) })), value };
      } catch (error) {
        // After any other failure the write may have taken effect, and must not be made twice.
        if (errorCode(error) !== 'VERSION_CONFLICT') throw error;
        conflict = error;
      }
      await wait(sleep(runtime, runtime.random() * Math.min(MAX_PAUSE_MS, 2 ** attempt)));
    }
  }
}

function tooLate(key: string, timeoutMs: number, conflict: unknown): ReplicationError {
  return new ReplicationError(
    'DEADLINE_EXCEEDED',
    `the update of ${JSON.stringify(key)} did not finish within ${String(timeoutMs)} ms, and nothing was written; try again, or raise timeoutMs`,
    conflict === undefined ? {} : { cause: conflict },
  );
}
