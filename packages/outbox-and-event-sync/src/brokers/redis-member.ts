import { coalesce, onAbort, randomId, type Runtime } from '@quorate/runtime';
import { type Redis, type RedisConnection, redisScript } from '@quorate/runtime/internal/redis';
import type { BrokerRecord, ConsumeRequest, MemberPort } from '@quorate/outbox-and-event-sync';
import { headersOf } from './headers.js';

/** The surroundings of a member of a group in Redis. */
export interface RedisGroup extends ConsumeRequest {
  readonly redis: Redis;
  /** For everything but reading. */
  readonly control: RedisConnection;
  readonly runtime: Runtime;
  /** Topics by the names of their streams. */
  readonly streams: ReadonlyMap<string, string>;
  /** The key of the lease of an ordered group. */
  readonly leaseKey: string;
  readonly leaseMs: number;
  /** Creates the group again if Redis has forgotten it. */
  readonly declare: () => Promise<void>;
}

type Entry = readonly [id: string, fields: readonly string[] | null];

/** One reading, from taking the lease or from a failure to the next. */
interface Reading {
  readonly reader: RedisConnection;
  readonly open: AbortSignal;
  readonly held: AbortSignal;
}

/** A read waits for so long. Members without an order then check for messages that a dead one has left. */
const BLOCK_MS = 1_000;
/** Extends a lease that is ours, or takes a free one. Zero milliseconds end it. */
const LEASE = redisScript(`
if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('pexpire', KEYS[1], ARGV[2]) end
return ARGV[2] ~= '0' and redis.call('set', KEYS[1], ARGV[1], 'px', ARGV[2], 'nx') and 1 or 0`);

/** The commands of one member of a group. */
export class RedisMember implements MemberPort {
  readonly #group: RedisGroup;
  readonly #name: string;
  /** By stream, the ids of entries that are delivered and not acknowledged. */
  readonly #held: ReadonlyMap<string, Set<string>>;
  /** By stream, the last id that an ordered group has delivered under the present lease. */
  readonly #last = new Map<string, string>();
  #heldUnder: AbortSignal | undefined;
  readonly declare: () => Promise<void>;

  constructor(group: RedisGroup) {
    this.#group = group;
    // One member at a time reads for an ordered group, so that it needs only one name.
    this.#name = group.ordered ? 'active' : randomId(group.runtime);
    this.#held = new Map([...group.streams.keys()].map((stream) => [stream, new Set()]));
    this.declare = group.declare;
  }

  readonly lease: MemberPort['lease'] = async (token, leaseMs, signal) => {
    const { control, leaseKey } = this.#group;
    return Number(await control.run(LEASE, [leaseKey], [token, Math.ceil(leaseMs)], { signal })) === 1;
  };

  /** Reads first what a former member has left behind, then what is new. */
  readonly receive: MemberPort['receive'] = async (open, held, answered) => {
    const { redis, runtime, streams, ordered, leaseMs } = this.#group;
    if (this.#heldUnder !== held) for (const ids of [...this.#held.values(), this.#last]) ids.clear();
    this.#heldUnder = held;
    const reader = redis.connection();
    const reading = { reader, open, held };
    const ignore = onAbort(open, () => {
      reader.close();
    });
    try {
      const begunAt = runtime.monotonic();
      for (let claimAt = begunAt; !open.aborted; answered?.()) {
        if (runtime.monotonic() >= claimAt) {
          claimAt = ordered ? Infinity : runtime.monotonic() + BLOCK_MS;
          for (const stream of streams.keys()) await this.#claim(reading, stream, this.#afterLast(stream));
          answered?.();
        }
        const fresh = await this.#readNew(reading);
        // A read of a connection that was dropped may still run on a server that was frozen, and take entries away.
        const mayHaveGaps = ordered && runtime.monotonic() < begunAt + leaseMs;
        for (const stream of streams.keys()) {
          const entries = fresh.get(stream) ?? [];
          if (!mayHaveGaps) this.#deliver(reading, stream, entries);
          else await this.#claim(reading, stream, lowerOf(this.#afterLast(stream), entries[0]?.[0]));
        }
      }
    } finally {
      ignore();
      reader.close();
    }
  };

  /** Claims pending entries from an id on: all of an ordered group, else those of members that are gone. */
  async #claim(reading: Reading, stream: string, from: string): Promise<void> {
    const { group, ordered, leaseMs, room } = this.#group;
    let cursor = from;
    do {
      const count = await room();
      const command = [
        'xautoclaim',
        stream,
        group,
        this.#name,
        ordered ? 0 : Math.ceil(leaseMs),
        cursor,
      ] as const;
      const answer = (await reading.reader.command([...command, 'COUNT', count])) as [string, Entry[]];
      this.#deliver(reading, stream, answer[1]);
      // An answer without entries is not the end.
      cursor = answer[0];
    } while (cursor !== '0-0');
  }

  async #readNew({ reader }: Reading): Promise<Map<string, readonly Entry[]>> {
    const { redis, group, streams, room } = this.#group;
    const count = Math.ceil((await room()) / streams.size);
    const wanted = [...streams.keys(), ...Array.from(streams, () => '>')];
    const answer = (await reader.command(
      ['xreadgroup', 'GROUP', group, this.#name, 'COUNT', count, 'BLOCK', BLOCK_MS, 'STREAMS', ...wanted],
      { timeoutMs: BLOCK_MS + reader.timeoutMs },
    )) as unknown[] | null;
    return new Map(
      byStream(answer ?? []).map(([name, entries]) => [name.slice(redis.keyPrefix.length), entries]),
    );
  }

  #afterLast(stream: string): string {
    const [time, count] = this.#last.get(stream)?.split('-') ?? [];
    return time === undefined ? '0-0' : `${time}-${String(BigInt(count ?? 0) + 1n)}`;
  }

  #deliver({ held: signal }: Reading, stream: string, entries: readonly Entry[]): void {
    const { streams, ordered, deliver } = this.#group;
    const held = this.#held.get(stream);
    // Another member has them if the lease ended while Redis answered.
    if (signal.aborted || held === undefined) return;
    for (const [id, fields] of entries) {
      if (ordered) this.#last.set(stream, id);
      if (held.has(id)) continue;
      if (fields === null) {
        // It was trimmed before anybody was done with it.
        void this.#acknowledge({ stream, id }).catch(() => undefined);
        continue;
      }
      held.add(id);
      deliver({
        record: toRecord(streams.get(stream) ?? '', fields),
        signal,
        acknowledge: async () => {
          await this.#acknowledge({ stream, id });
          held.delete(id);
        },
      });
    }
  }

  readonly #acknowledge = coalesce<{ readonly stream: string; readonly id: string }, undefined>(
    async (entries) => {
      for (const stream of new Set(entries.map((entry) => entry.stream))) {
        const ids = entries.filter((entry) => entry.stream === stream).map(({ id }) => id);
        await this.#group.control.command(['xack', stream, this.#group.group, ...ids]);
      }
      return [];
    },
    { maxItems: 1_000 },
  );

  /** Shows that this member lives, and trims the streams. */
  readonly keep: MemberPort['keep'] = async (signal) => {
    for (const [stream, ids] of this.#held) {
      if (!this.#group.ordered) await this.#setIdle(stream, [...ids], 0, signal);
      this.#trim(stream).catch(this.#group.failed);
    }
  };

  /** Lets the others claim the entries of this member at once, also those of the read that the stop has cut off. */
  readonly release: MemberPort['release'] = async () => {
    const { control, group, ordered, leaseMs, maxInFlight, streams } = this.#group;
    for (const stream of ordered ? [] : streams.keys()) {
      const pending = await control.command([
        'xpending',
        stream,
        group,
        '-',
        '+',
        2 * maxInFlight,
        this.#name,
      ]);
      await this.#setIdle(
        stream,
        (pending as [id: string][]).map(([id]) => id),
        Math.ceil(leaseMs),
      );
    }
  };

  async #setIdle(
    stream: string,
    ids: readonly string[],
    idleMs: number,
    signal?: AbortSignal,
  ): Promise<void> {
    const { control, group } = this.#group;
    if (ids.length > 0)
      await control.command(['xclaim', stream, group, this.#name, 0, ...ids, 'IDLE', idleMs, 'JUSTID'], {
        signal,
      });
  }

  /** Removes the entries that every group is done with. */
  async #trim(stream: string): Promise<void> {
    const { control } = this.#group;
    let oldest: string | undefined;
    for (const fields of (await control.command(['xinfo', 'GROUPS', stream])) as string[][]) {
      const { name = '', 'last-delivered-id': delivered = '0-0' } = Object.fromEntries(pairs(fields));
      const [, pending] = (await control.command(['xpending', stream, name])) as [number, string | null];
      oldest = lowerOf(pending ?? delivered, oldest);
    }
    if (oldest !== undefined) await control.command(['xtrim', stream, 'MINID', oldest]);
  }
}

function toRecord(topic: string, fields: readonly string[]): BrokerRecord {
  const {
    id = '',
    key = id,
    payload = '',
    headers,
    createdAt,
  } = Object.fromEntries(pairs(fields)) as Partial<Record<string, string>>;
  return { id, topic, key, payload, headers: headersOf(headers), createdAt: Number(createdAt ?? 0) };
}

/** The answer of XREADGROUP: pairs, or one flat list from ioredis 6.0, which speaks RESP3. */
function byStream(answer: readonly unknown[]): [stream: string, entries: Entry[]][] {
  const isFlat = typeof answer[0] === 'string';
  return (isFlat ? pairs<unknown>(answer) : answer) as [stream: string, entries: Entry[]][];
}

/** Redis answers a table as a list of names and values. */
function pairs<T>(list: readonly T[]): [T, T][] {
  return Array.from(
    { length: list.length >> 1 },
    (_, index) => [list[2 * index], list[2 * index + 1]] as [T, T],
  );
}

/** The lower of two ids such as `1526919030474-55`, whose parts have 64 bits. */
function lowerOf(a: string, b = a): string {
  const [aTime = '0', aCount = '0'] = a.split('-');
  const [bTime = '0', bCount = '0'] = b.split('-');
  return (aTime === bTime ? BigInt(aCount) < BigInt(bCount) : BigInt(aTime) < BigInt(bTime)) ? a : b;
}
