import type { FileHandle, FileSystem } from '@quorate/durable-log';
import { nodeFileSystem } from '@quorate/durable-log/file';

const ignore = (): Promise<void> => Promise.resolve();
const nothing = (): Promise<number> => Promise.resolve(0);
const DISCARDED: FileHandle = { size: nothing, read: nothing, write: ignore, sync: ignore, close: ignore };

/**
 * The machine's file system, for a log that is only read. A file log repairs its end when it loads, and notes its end when
 * it closes; here those changes are dropped. The lock is real, so the log of a running node is refused.
 */
export const withoutChanges: FileSystem = {
  mkdir: ignore,
  rename: ignore,
  unlink: ignore,
  syncDirectory: ignore,
  readdir: (path) => nodeFileSystem.readdir(path),
  lock: (directory) => nodeFileSystem.lock(directory),
  async open(path, mode) {
    if (mode === 'create') return DISCARDED;
    const file = await nodeFileSystem.open(path, mode);
    return {
      ...DISCARDED,
      size: () => file.size(),
      read: (into, position) => file.read(into, position),
      close: () => file.close(),
    };
  },
};
