/** Makes backups and restored logs look as release 4 left them. */
import type { ConsensusOptions } from '@quorate/replication-adapters';
import type { BackupStorage } from '@quorate/replication-adapters/backup';
import { decodePoint, encodePoint, MalformedBytesError } from '../src/core/backup-format.js';

type Log = ConsensusOptions<unknown>['log'];

/** Takes the fields of later releases, and `more`, out of all points that are not damaged. */
export async function asBackedUpByRelease4(storage: BackupStorage, ...more: string[]): Promise<void> {
  for (const name of (await storage.list()).filter((one) => one.endsWith('.point'))) {
    try {
      const point = decodePoint((await storage.get(name)) ?? new Uint8Array());
      for (const field of ['logIndex', 'earlierOrigins', 'earlierSeq', ...more])
        Reflect.deleteProperty(point, field);
      await storage.put(name, encodePoint(point));
    } catch (error) {
      if (!(error instanceof MalformedBytesError)) throw error;
    }
  }
}

/** A log to pass to `restore`, which then does not record where the data came from. */
export function withoutRecordOfRestore(log: Log): Log {
  const propose = (...[command, options]: Parameters<Log['propose']>) =>
    Buffer.from(command).includes('\0parent') ? Promise.resolve() : log.propose(command, options);
  return { propose, read: log.read.bind(log) } as unknown as Log;
}
