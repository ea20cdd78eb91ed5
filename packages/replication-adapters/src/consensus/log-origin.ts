/** The identity of a group in the mode consensus: a random name under a key of its log. */
import { createKvClient, type KvReadOptions } from '@quorate/replicated-log/kv';
import type { Runtime } from '@quorate/runtime';
import type { CallOptions, ConsensusOptions } from '../contract.js';
import { NAME_BYTES, randomName } from '../support/random-name.js';

type Log = ConsensusOptions<unknown>['log'];

/** Users cannot write this key, and backups leave it out: a restored log has other indexes. */
export const ORIGIN_KEY = '\0origin';

/**
 * The origin of a log, if it has one. It includes the index of its entry, so a copy of the key that an earlier release has
 * restored into another log is another origin; and the log's latest recovery, after which indexes are used again.
 */
export async function readOrigin(log: Log, options: KvReadOptions): Promise<string | undefined> {
  const item = await createKvClient(log).get(ORIGIN_KEY, options);
  return item && `${Buffer.from(item.value).toString()}${String(item.version)}${log.status().recovery ?? ''}`;
}

/** The origin of a log. Gives it one if it has none. */
export async function ensureOrigin(
  log: Log,
  runtime: Runtime,
  call: () => CallOptions,
): Promise<string | undefined> {
  const known = await readOrigin(log, { ...call(), level: 'stale' });
  if (known !== undefined) return known;
  const { version } = await createKvClient(log).put(ORIGIN_KEY, randomName(runtime), {
    ...call(),
    ifVersion: 0,
  });
  return readOrigin(log, { ...call(), level: { atLeast: version } });
}

/** Whether two origins begin with the same random name, which a log keeps through its recoveries. */
export function isSameLog(origin: string, other: string | undefined): boolean {
  const nameLength = Math.ceil((NAME_BYTES * 4) / 3);
  return origin.slice(0, nameLength) === other?.slice(0, nameLength);
}
