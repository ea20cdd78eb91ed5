import { readFileSync, statfsSync } from 'node:fs';

const SHARED_MEMORY = '/dev/shm';
/** Several times what a whole run holds at once. */
const ROOM_BYTES = 8 * 2 ** 30;

/**
 * A folder whose files are in memory, if the machine has one that is large, and in which programs may run. On a disk MariaDB and
 * SQLite sync each change of a schema, and so wait for whatever other tests have written. Tests kill processes, never the machine.
 */
export function memoryFolder(): string | undefined {
  try {
    const mount = readFileSync('/proc/mounts', 'utf8')
      .split('\n')
      .findLast((line) => line.split(' ')[1] === SHARED_MEMORY);
    if (mount === undefined || /\b(noexec|ro)\b/.test(mount)) return undefined;
    const { bavail, bsize } = statfsSync(SHARED_MEMORY);
    return bavail * bsize >= ROOM_BYTES ? SHARED_MEMORY : undefined;
  } catch {
    return undefined;
  }
}
