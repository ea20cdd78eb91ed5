// Operations on a stream and its groups that need no membership.
//
// A full server (maxmemory) refuses a script whose first write may need memory, and allows all writes after one that needs
// none. Only subscribers can free the memory, so their small writes begin with such a one. Messages never do.
import type { BrokerRecord, LeaseRecord } from '@quorate/brokers';
import { headersOf } from '@quorate/outbox/internal';
import { describeError } from '@quorate/runtime';
import { isOutOfMemory, type RedisConnection, redisScript } from '@quorate/runtime/internal/redis';

/** An entry of a stream. One that was trimmed has no fields. */
export type Entry = readonly [id: string, fields: readonly string[] | null];

const PAGE_ENTRIES = 500;

/** A write that changes nothing, for a script whose key is a stream and whose first argument is a group. */
const EVEN_IF_FULL = `redis.call('xack', KEYS[1], ARGV[1], '0-0')`;

const CREATE_GROUP = redisScript(`${EVEN_IF_FULL}
return redis.pcall('xgroup', 'CREATE', KEYS[1], ARGV[1], '0', 'MKSTREAM')`);

/** In one step, because deleting a consumer also drops the entries that it has got meanwhile. */
const FORGET_CONSUMERS = redisScript(`
for _, fields in ipairs(redis.call('xinfo', 'CONSUMERS', KEYS[1], ARGV[1])) do
  local one = {}
  for at = 1, #fields, 2 do one[fields[at]] = fields[at + 1] end
  if one.pending == 0 and (one.name == ARGV[3] or one.idle > tonumber(ARGV[2])) then
    ${EVEN_IF_FULL}
    redis.call('xgroup', 'DELCONSUMER', KEYS[1], ARGV[1], one.name)
  end
end
return 0`);

/** Trims a stream to the oldest entry that a group needs. Ids have two numbers of 64 bits, so they are compared as padded text. */
const TRIM = redisScript(`
if redis.call('exists', KEYS[1]) == 0 then return 0 end
local function padded(id)
  return (string.gsub(id, '%d+', function(digits) return string.rep('0', 20 - #digits) .. digits end))
end
local oldest
for _, fields in ipairs(redis.call('xinfo', 'GROUPS', KEYS[1])) do
  local one = {}
  for at = 1, #fields, 2 do one[fields[at]] = fields[at + 1] end
  local needed = redis.call('xpending', KEYS[1], one.name)[2] or one['last-delivered-id']
  if not oldest or padded(needed) < padded(oldest) then oldest = needed end
end
if oldest then redis.call('xtrim', KEYS[1], 'MINID', oldest) end
return 0`);

/** Destroys a group, and the stream with its last one. */
const DESTROY_GROUP = redisScript(`${EVEN_IF_FULL}
if redis.call('exists', KEYS[1]) == 0 or redis.call('xgroup', 'DESTROY', KEYS[1], ARGV[1]) == 0 then return 0 end
if #redis.call('xinfo', 'GROUPS', KEYS[1]) == 0 then redis.call('del', KEYS[1]) end
return 0`);

/** Replaces a group's lease if it is still the expected one. The empty text stands for none. The DEL is for a full server. */
const SWAP = redisScript(`
if (redis.call('get', KEYS[1]) or '') ~= ARGV[1] then return 0 end
redis.call('del', KEYS[1])
if ARGV[2] ~= '' then redis.call('set', KEYS[1], ARGV[2], 'px', ARGV[3]) end
return 1`);

/** A lease under a key. */
export function leaseRecord(redis: RedisConnection, key: string): LeaseRecord {
  return {
    read: async (signal) => ((await redis.command(['get', key], { signal })) as string | null) ?? '',
    swap: async (expected, next, forMs, signal) =>
      Number(await redis.run(SWAP, [key], [expected, next, forMs], { signal })) === 1,
  };
}

/** Creates a group unless it exists. Only a full server needs the script, which a mere publisher may have no right to run. */
export async function createGroup(redis: RedisConnection, stream: string, group: string): Promise<void> {
  try {
    await redis.command(['xgroup', 'CREATE', stream, group, '0', 'MKSTREAM']).catch((error: unknown) => {
      if (!isOutOfMemory(error)) throw error;
      return redis.run(CREATE_GROUP, [stream], [group]);
    });
  } catch (error) {
    if (!describeError(error).includes('BUSYGROUP')) throw error;
  }
}

/** Removes the consumers of a group that hold nothing, and have been idle for `idleMs` or are the one that is `leaving`. */
export async function forgetConsumers(
  redis: RedisConnection,
  stream: string,
  group: string,
  idleMs: number,
  leaving = '',
): Promise<void> {
  await redis.run(FORGET_CONSUMERS, [stream], [group, Math.ceil(idleMs), leaving]);
}

/** Removes a group, and the entries that only it had not acknowledged. */
export async function destroyGroup(redis: RedisConnection, stream: string, group: string): Promise<void> {
  await redis.run(DESTROY_GROUP, [stream], [group]);
  await trim(redis, stream);
}

/** Removes the entries that every group is done with. */
export async function trim(redis: RedisConnection, stream: string): Promise<void> {
  await redis.run(TRIM, [stream], []);
}

/** The entries that a group has not acknowledged: those that are pending, then those that it has not read. */
export async function* unacknowledged(
  redis: RedisConnection,
  stream: string,
  group: string,
): AsyncGenerator<Entry> {
  const delivered = (await groupsOf(redis, stream)).get(group);
  if (delivered === undefined) return;
  for (let from = '-'; ;) {
    const page = (await redis.command(['xpending', stream, group, from, delivered, PAGE_ENTRIES])) as [
      id: string,
    ][];
    for (const [id] of page) yield* (await redis.command(['xrange', stream, id, id])) as Entry[];
    if (page.length < PAGE_ENTRIES) break;
    from = `(${page.at(-1)?.[0] ?? ''}`;
  }
  for (let after: string | undefined = delivered; after !== undefined;) {
    const page = (await redis.command([
      'xrange',
      stream,
      `(${after}`,
      '+',
      'COUNT',
      PAGE_ENTRIES,
    ])) as Entry[];
    yield* page;
    after = page.at(-1)?.[0];
  }
}

/** Counts what a group has not acknowledged. Redis knows it from version 7 on, unless entries were deleted. */
export async function lagOf(redis: RedisConnection, stream: string, group: string): Promise<number> {
  const info = (await groupInfos(redis, stream)).find(({ name }) => name === group);
  if (info === undefined) return 0;
  if (info.lag !== undefined && info.lag !== null) return Number(info.pending) + Number(info.lag);
  let count = 0;
  for (const entries = unacknowledged(redis, stream, group); (await entries.next()).done !== true;) count++;
  return count;
}

interface GroupInfo {
  readonly name: string;
  readonly pending: number | string;
  readonly 'last-delivered-id': string;
  readonly lag?: number | string | null;
}

async function groupInfos(redis: RedisConnection, stream: string): Promise<GroupInfo[]> {
  try {
    const groups = (await redis.command(['xinfo', 'GROUPS', stream])) as object[];
    return groups.map((fields) => Object.fromEntries(entriesOf(fields)) as unknown as GroupInfo);
  } catch (error) {
    if (describeError(error).includes('no such key')) return [];
    throw error;
  }
}

/** The last id that each group has read. */
export async function groupsOf(redis: RedisConnection, stream: string): Promise<Map<string, string>> {
  return new Map((await groupInfos(redis, stream)).map((info) => [info.name, info['last-delivered-id']]));
}

/** The message in the fields of an entry. */
export function toRecord(topic: string, fields: readonly string[]): BrokerRecord {
  const field = (name: string): string | undefined => {
    for (let at = fields.length - 2; at >= 0; at -= 2) if (fields[at] === name) return fields[at + 1];
    return undefined;
  };
  const id = field('id') ?? '';
  return {
    id,
    topic,
    key: field('key') ?? id,
    payload: field('payload') ?? '',
    headers: headersOf(field('headers')),
    createdAt: Number(field('createdAt') ?? 0),
  };
}

/** The names and values of a map in a reply. By client and protocol, it is an object, a list of pairs or one flat list. */
export function entriesOf(map: object): [name: string, value: unknown][] {
  if (!Array.isArray(map)) return Object.entries(map);
  const list: unknown[] = map;
  if (Array.isArray(list[0])) return list as [string, unknown][];
  return Array.from({ length: list.length >> 1 }, (_, at) => [String(list[2 * at]), list[2 * at + 1]]);
}

/** The lower of two ids such as `1526919030474-55`, whose parts have 64 bits. */
export function lowerOf(a: string, b = a): string {
  const [aTime = '0', aCount = '0'] = a.split('-');
  const [bTime = '0', bCount = '0'] = b.split('-');
  return (aTime === bTime ? BigInt(aCount) < BigInt(bCount) : BigInt(aTime) < BigInt(bTime)) ? a : b;
}
