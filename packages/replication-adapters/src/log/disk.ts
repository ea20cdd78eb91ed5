import type { Runtime } from '@quorate/runtime';
import { NAME_BYTES } from '../support/random-name.js';
import type { ReplicaLog } from './replica-log.js';

/** Without a primary there is only one epoch. */
export const EPOCH = 1;

/**
 * The name under which a node numbers its own writes. A replacement for a lost disk gets another name, because it has
 * forgotten them.
 */
export async function nameDisk(log: ReplicaLog, self: string, runtime: Runtime): Promise<string> {
  return log.last.seq === 0 ? renameDisk(log, self, runtime) : nameOf(self, (await log.get(''))?.value);
}

/** Gives a node a new name for its writes. */
export async function renameDisk(log: ReplicaLog, self: string, runtime: Runtime): Promise<string> {
  const value = runtime.randomBytes(NAME_BYTES);
  // A name with a time tells `restore` that the store knows nothing of earlier times.
  const atMs = log.last.seq === 0 ? runtime.now() : 0;
  await log.extend(EPOCH, [{ atMs, key: '', value }]);
  return nameOf(self, value);
}

const nameOf = (self: string, disk: Uint8Array | undefined): string =>
  `${self.slice(0, 100)}/${Buffer.from(disk ?? []).toString('base64url')}`;
