/**
 * The calls of this process that watch a saga or wait for its reply. They poll at the same moments, so they share their statements.
 * A write of this process wakes them at once.
 */
import { abortable, type Deferred, deferred, type Runtime } from '@quorate/runtime';
import { coalesce, detached } from '@quorate/runtime/internal';
import type { SagaRecord } from '../core/saga.js';
import { CoordinatorClosedError, TccSagaError } from '../errors.js';
import type { StoredMessage } from '../stores/mail.js';
import { rememberingReader, withSteps } from '../stores/pages.js';
import type { ClaimedInstance, Store, StoredInstance } from '../stores/store.js';
import { latestRuns } from './children.js';
import type { Failures } from './failures.js';

/** Under this key a coordinator has its observers, also for another copy of this module. */
export const OBSERVERS: unique symbol = Symbol.for('quorate.saga.observers');

/** The parts and settings of {@link Observers}, all checked. */
export interface ObserversOptions {
  readonly store: Store;
  readonly runtime: Runtime;
  readonly failures: Failures;
  readonly pollMs: number;
  /** Stores a message. Returns the id of the run that has it; undefined for a repeat. */
  readonly post: (
    id: string,
    content: Omit<StoredMessage, 'atMs'>,
    options: { readonly by?: string },
    check: (found: StoredInstance) => void,
  ) => Promise<string | undefined>;
}

type Reader<T> = (id: string) => Promise<T | undefined>;

/** See the top of this file. */
export class Observers {
  readonly runtime: Runtime;
  /** Reads the run with just this id, the latest run of its loop, and the progress of a run. */
  readonly run: Reader<StoredInstance>;
  readonly latestRun: Reader<StoredInstance>;
  readonly progress: Reader<string>;
  readonly #options: ObserversOptions;
  readonly #sleepers = new Map<string, Set<Deferred<void>>>();
  readonly #posts = new Set<Promise<unknown>>();
  readonly #steps = new WeakMap<StoredInstance, Promise<StoredInstance>>();
  #isClosed = false;

  constructor(options: ObserversOptions) {
    const { store, runtime } = (this.#options = options);
    this.runtime = runtime;
    this.run = batched(
      async (ids) => new Map((await store.find({ ids, limit: ids.length })).map((one) => [one.id, one])),
    );
    this.latestRun = batched((ids) => latestRuns(store, ids));
    this.progress = batched(async (ids) => store.progress?.read(ids));
  }

  /** All steps of a run that was read. */
  async stepsOf(found: StoredInstance): Promise<SagaRecord['steps']> {
    const { store } = this.#options;
    const whole = this.#steps.get(found) ?? withSteps(store, found, rememberingReader(store));
    this.#steps.set(found, whole);
    return ((await whole).record as SagaRecord).steps;
  }

  /** Stores a message. */
  post(...call: Parameters<ObserversOptions['post']>): Promise<string | undefined> {
    if (this.#isClosed) throw new CoordinatorClosedError('nothing was sent');
    const posted = this.#options.post(...call).finally(() => this.#posts.delete(posted));
    this.#posts.add(posted);
    return posted;
  }

  /** The requests that are being stored. Their callers cannot await just that, so a drain does. */
  get posts(): ReadonlySet<Promise<unknown>> {
    return this.#posts;
  }

  /**
   * Calls `look` until it finds something. The pauses double from `firstMs` up to `pollMs`. A failure of the database is reported,
   * and the wait goes on.
   */
  async until<T>(
    id: string,
    look: () => Promise<T | undefined>,
    signal: AbortSignal | undefined,
    firstMs = Infinity,
  ): Promise<T> {
    const { pollMs, failures } = this.#options;
    const failed = (error: unknown): undefined => {
      if (error instanceof TccSagaError) throw error;
      if (!this.#isClosed) failures.error('wait', error, id);
      return undefined;
    };
    for (let pauseMs = firstMs; !this.#isClosed; pauseMs *= 2) {
      signal?.throwIfAborted();
      // Registered before the look, so that a write in between is not missed.
      const [woken, sleepers] = [deferred(), this.#sleepers.get(id) ?? new Set<Deferred<void>>()];
      this.#sleepers.set(id, sleepers.add(woken));
      try {
        const found = await abortable(look().catch(failed), signal);
        if (found !== undefined) return found;
        await this.#sleep(woken, Math.min(pauseMs, pollMs), signal);
      } finally {
        sleepers.delete(woken);
        if (sleepers.size === 0) this.#sleepers.delete(id);
      }
    }
    throw new CoordinatorClosedError('the wait was given up');
  }

  /** This process has written to a run. */
  changed({ id, record }: ClaimedInstance): void {
    if (this.#sleepers.size === 0) return;
    this.#wake(id);
    this.#wake((record as SagaRecord).firstRun ?? id);
  }

  close(): void {
    this.#isClosed = true;
    for (const id of this.#sleepers.keys()) this.#wake(id);
  }

  #wake(id: string): void {
    for (const woken of this.#sleepers.get(id) ?? []) woken.resolve();
  }

  /** Sleeps until the multiple of `pauseMs` that is nearest to one pause from now. */
  async #sleep(woken: Deferred<void>, pauseMs: number, signal: AbortSignal | undefined): Promise<void> {
    const nowMs = this.runtime.monotonic();
    const dueMs = (Math.round(nowMs / pauseMs) + 1) * pauseMs;
    const timer = this.runtime.setTimer(dueMs - nowMs, woken.resolve, { keepAlive: true });
    await abortable(woken.promise, signal).finally(() => timer.cancel());
  }
}

function batched<T>(read: (ids: string[]) => Promise<ReadonlyMap<string, T> | undefined>): Reader<T> {
  const readAll = async (ids: readonly string[]): Promise<(T | undefined)[]> => {
    const found = await detached(() => read([...new Set(ids)]));
    return ids.map((id) => found?.get(id));
  };
  return coalesce(readAll, { maxItems: 500 });
}
