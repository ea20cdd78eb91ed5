// A partitioned group keeps its streams and its place in them. Each partition is a consumer of the group: any member
// moves new entries to the consumers of their keys, and reads what is pending for its own.
import { type RedisConnection, redisScript } from '@quorate/runtime/internal/redis';
import type { Entry } from './streams.js';

/** Arguments: the group, the most entries, then pairs of a partition and the id to read after. */
const READ_SHARE = redisScript(`
local stream, group, left = KEYS[1], ARGV[1], tonumber(ARGV[2])
local function read(consumer, count, after)
  local answer = redis.call('xreadgroup', 'GROUP', group, consumer, 'COUNT', count, 'STREAMS', stream, after)
  return answer and answer[1] and answer[1][2] or {}
end
local function route(entries)
  for _, entry in ipairs(entries) do
    if entry[2] then
      local fields = {}
      for at = 1, #entry[2], 2 do fields[entry[2][at]] = entry[2][at + 1] end
      local partition = tonumber(string.sub(redis.sha1hex(fields.key or fields.id or ''), 1, 2), 16) % 64
      redis.call('xclaim', stream, group, 'partition-' .. partition, 0, entry[1], 'JUSTID')
    else
      redis.call('xack', stream, group, entry[1])
    end
  end
  return #entries
end
-- What members without partitions have left is older than anything new.
local pending = {}
for _, consumer in ipairs(redis.call('xpending', stream, group)[4] or {}) do
  if string.find(consumer[1], '^partition%-') then pending[consumer[1]] = true
  else
    route(read(consumer[1], consumer[2], '0'))
    pending.any = true
  end
end
local found, each = {}, math.ceil(left / ((#ARGV - 2) / 2))
for at = 3, #ARGV, 2 do
  local consumer = 'partition-' .. ARGV[at]
  if left > 0 and (pending[consumer] or pending.any) then
    local entries = read(consumer, math.min(each, left), ARGV[at + 1])
    if #entries > 0 then
      -- Routing and this read have counted two deliveries. The entries that a former member has read come first.
      local first = redis.call('xpending', stream, group, entries[1][1], entries[1][1], 1)[1]
      table.insert(found, { ARGV[at], entries, first and first[4] or 0 })
    end
    left = left - #entries
  end
end
local routed = left > 0 and route(read('active', 256, '>')) or 0
if routed + #found > 0 then return { found, '' } end
local last = redis.call('xrevrange', stream, '+', '-', 'COUNT', 1)[1]
return { found, last and last[1] or '0-0' }`);

/** The result of one read of a member's partitions. */
interface ShareOfStream {
  readonly found: readonly (readonly [partition: number, entries: readonly Entry[], wereRead: boolean])[];
  /** If there is nothing more to do: the id after which a new entry may concern this member. */
  readonly idleAt: string | undefined;
}

/** Reads the partitions of one stream over one connection, each from where it was last read. */
export class PartitionReader {
  readonly #after = new Map<number, string>();
  #turn = 0;

  constructor(
    readonly stream: string,
    readonly group: string,
  ) {}

  async read(redis: RedisConnection, partitions: readonly number[], most: number): Promise<ShareOfStream> {
    // With little room, the first partition would get it all.
    const first = this.#turn++ % partitions.length;
    const places = [...partitions.slice(first), ...partitions.slice(0, first)].flatMap((one) => [
      one,
      this.#after.get(one) ?? '0',
    ]);
    const answer = await redis.run(READ_SHARE, [this.stream], [this.group, most, ...places]);
    const [lists, idleAt] = answer as [[partition: string, entries: Entry[], deliveries: unknown][], string];
    const found = lists.map(
      ([partition, entries, deliveries]) => [Number(partition), entries, Number(deliveries) > 2] as const,
    );
    for (const [partition, entries] of found) this.#after.set(partition, entries.at(-1)?.[0] ?? '0');
    return { found, idleAt: idleAt === '' ? undefined : idleAt };
  }
}
