// The highest fence that has written, for each key.
import { StaleFenceError } from '@quorate/distributed-lock';
import { sqlKeyOption } from '@quorate/distributed-lock/internal';
import { integerOption } from '@quorate/runtime';
import type { Collection } from 'mongodb';
import type { Handle } from '../handle.js';
import { LOCK_COLLECTIONS } from './backend.js';

interface Guard {
  _id: string;
  fence: number;
  writes: number;
}

const WHAT = 'the guard of a fence';

function guardsOf(handle: Handle): Collection<Guard> {
  return handle.collection('quorate_lock_guard');
}

/** The function behind `mongoFenceGuard`. */
export async function guardFence(handle: Handle, given: unknown, key: string, fence: number): Promise<void> {
  const session = handle.sessionOf(given, 'mongoFenceGuard');
  const _id = sqlKeyOption(key);
  // An update that changes nothing takes no lock, and would not meet a later holder's write. So each call counts itself.
  const raise = { $max: { fence: integerOption('fence', fence, { min: 0 }) }, $inc: { writes: 1 } };
  const guard = await handle.runIn(
    LOCK_COLLECTIONS,
    WHAT,
    (o) => guardsOf(handle).findOneAndUpdate({ _id }, raise, { ...o, upsert: true, returnDocument: 'after' }),
    { session },
  );
  if (guard?.fence !== fence) throw new StaleFenceError(key, fence);
}

/** The function behind `dropMongoFenceGuard`. */
export async function dropGuard(handle: Handle, given: unknown, key: string): Promise<boolean> {
  const session = handle.sessionOf(given, 'dropMongoFenceGuard');
  const _id = sqlKeyOption(key);
  const { deletedCount } = await handle.runIn(
    LOCK_COLLECTIONS,
    WHAT,
    (o) => guardsOf(handle).deleteOne({ _id }, o),
    { session },
  );
  return deletedCount > 0;
}
