import { mkdir, open, readdir, readFile, rename, rm } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { errorCode, identifierOption, numberOption, type Runtime } from '@quorate/runtime';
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

/** How many bytes of a store are read at once. They become one chunk. */
export const PAGE_BYTES = 4 * 1024 * 1024;

/** The default deadline of each call that a backup makes to a store or a storage, in milliseconds. */
export const BACKUP_TIMEOUT_MS = 120_000;

/** The same storage, whose calls reject with `DeadlineError` when it is silent. */
export function boundedStorage(
  storage: BackupStorage,
  runtime: Runtime,
  timeoutMs = BACKUP_TIMEOUT_MS,
): BackupStorage {
  numberOption('timeoutMs', timeoutMs, { min: 1 });
  const within = <T>(what: string, call: () => Promise<T>): Promise<T> =>
    withDeadline(runtime, { timeoutMs, what }, call);
  return {
    put: (name, bytes) => within(`storing ${name}`, () => storage.put(name, bytes)),
    get: (name) => within(`reading ${name}`, () => storage.get(name)),
    list: () => within('listing the backups', () => storage.list()),
    delete: (name) => within(`deleting ${name}`, () => storage.delete(name)),
  };
}

/** Keeps backups in a folder, which is created if it is missing. Another disk than that of the data is a good idea. */
export function folderStorage(folder: string): BackupStorage {
  identifierOption('folder', folder);
  return {
    async put(name, bytes) {
      const path = resolve(folder, name);
      const created = await mkdir(dirname(path), { recursive: true });
      const file = await open(`${path}.partial`, 'w');
      try {
        await file.writeFile(bytes);
        await file.sync();
      } finally {
        await file.close();
      }
      await rename(`${path}.partial`, path);
      // The new name must survive a crash, too, and so must those of the folders that were made for it.
      // Windows cannot sync folders; its NTFS logs changes of names in order.
      if (process.platform === 'win32') return;
      const top = dirname(created ?? path);
      for (let parent = dirname(path); ; parent = dirname(parent)) {
        const handle = await open(parent, 'r');
        await handle.sync().finally(() => handle.close());
        if (parent === top || parent === dirname(parent)) return;
      }
    },
    async get(name) {
      try {
        return await readFile(join(folder, name));
      } catch (error) {
        if (errorCode(error) === 'ENOENT') return undefined;
        throw error;
      }
    },
    async list() {
      try {
        const names = await readdir(folder, { recursive: true });
        return names
          .map((name) => name.replaceAll('\\', '/'))
          .filter((name) => /\.(?:chunk|point|index|fence|held|failed|done)$/.test(name));
      } catch (error) {
        if (errorCode(error) === 'ENOENT') return [];
        throw error;
      }
    },
    delete: (name) => rm(join(folder, name), { force: true }),
  };
}
