import { numberOption, type Runtime } from '@quorate/runtime';
import { withDeadline } from '@quorate/runtime/internal';

/**
 * Keeps the files of backups: a folder, or an object store such as S3. Names look like `2026-12-17T22.10.00.000Z/7.chunk`
 * and have letters, digits, dots, dashes and one slash. `list` and `get` must show every `put` that has resolved.
 */
export interface BackupStorage {
  /** Stores a whole file, or nothing. Resolves when it survives every fault that the storage promises to survive. */
  put(name: string, bytes: Uint8Array): Promise<void>;
  /** Undefined if there is no such file. */
  get(name: string): Promise<Uint8Array | undefined>;
  /** The names of all files, in any order. */
  list(): Promise<readonly string[]>;
  /** Deletes a file if it is there. */
  delete(name: string): Promise<void>;
}

/** The key of a storage's function that deletes what killed processes left half written. Only the holder of the lock calls it. */
export const REMOVE_PARTIAL_FILES = Symbol('removePartialFiles');

/** A storage that may have files that `list` does not show. */
export interface SweptStorage extends BackupStorage {
  readonly [REMOVE_PARTIAL_FILES]?: () => Promise<void>;
}

/** How many bytes of a store are read at once. They become one chunk. */
export const PAGE_BYTES = 4 * 1024 * 1024;

/** The default deadline of each call that a backup makes to a store or a storage, in milliseconds. */
export const BACKUP_TIMEOUT_MS = 120_000;

/** The same storage, whose calls reject with `DeadlineError` when it is silent. */
export function boundedStorage(
  storage: SweptStorage,
  runtime: Runtime,
  timeoutMs = BACKUP_TIMEOUT_MS,
): SweptStorage {
  numberOption('timeoutMs', timeoutMs, { min: 1 });
  const within = <T>(what: string, call: () => Promise<T>): Promise<T> =>
    withDeadline(runtime, { timeoutMs, what }, call);
  return {
    put: (name, bytes) => within(`storing ${name}`, () => storage.put(name, bytes)),
    get: (name) => within(`reading ${name}`, () => storage.get(name)),
    list: () => within('listing the backups', () => storage.list()),
    delete: (name) => within(`deleting ${name}`, () => storage.delete(name)),
    [REMOVE_PARTIAL_FILES]: () =>
      within('removing partial files', async () => storage[REMOVE_PARTIAL_FILES]?.()),
  };
}
