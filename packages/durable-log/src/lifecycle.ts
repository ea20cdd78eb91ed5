import { LogStorageError, StorageFailedError, StorageStateError } from './errors.js';
import { storageEvents } from './events.js';

/** Checks the order of calls: nothing before `load`, nothing but `close` after a failure, nothing after `close`. */
export class Lifecycle {
  readonly #place: string;
  #state: 'new' | 'loading' | 'open' = 'new';
  #failure: LogStorageError | undefined;
  #settled: Promise<unknown> | undefined;
  #closing: Promise<void> | undefined;

  /** `place` is what errors call the storage. */
  constructor(place: string) {
    this.#place = place;
  }

  /** Runs `load`, once. If it throws, all later calls reject with the same error. */
  async load<T>(load: () => Promise<T>): Promise<T> {
    this.throwIfFailed();
    if (this.#closing !== undefined) throw new StorageStateError('STORAGE_CLOSED');
    if (this.#state !== 'new') throw new StorageStateError('STORAGE_LOADED');
    this.#state = 'loading';
    const loading = load();
    this.#settled = loading.catch(() => undefined);
    try {
      const loaded = await loading;
      this.#state = 'open';
      return loaded;
    } catch (error) {
      throw this.fail(error);
    }
  }

  /** Throws unless the storage is open and well. */
  check(): void {
    if (this.#closing !== undefined) throw new StorageStateError('STORAGE_CLOSED');
    this.throwIfFailed();
    if (this.#state !== 'open') throw new StorageStateError('STORAGE_NOT_LOADED');
  }

  /** Throws the error of the first failure. */
  throwIfFailed(): void {
    if (this.#failure !== undefined) throw this.#failure;
  }

  /** Refuses everything from now on with the error of the first failure, which is returned. */
  fail(cause: unknown): LogStorageError {
    if (this.#failure === undefined) {
      this.#failure = cause instanceof LogStorageError ? cause : new StorageFailedError(this.#place, cause);
      if (storageEvents.storageFailed.active)
        storageEvents.storageFailed.publish({ place: this.#place, error: this.#failure });
    }
    return this.#failure;
  }

  /** Runs `close`, once, and not while `load` is under way. */
  close(close: () => Promise<void>): Promise<void> {
    this.#closing ??= (this.#settled ?? Promise.resolve()).then(close);
    return this.#closing;
  }
}
