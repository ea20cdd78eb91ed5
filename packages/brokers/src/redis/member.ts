import {
  type ConsumeRequest,
  type LeaseRecord,
  type MemberPort,
  type PartitionShare,
  TopicLeases,
} from '@quorate/brokers';
import { onAbort, randomId, type Runtime, sleep } from '@quorate/runtime';
import { coalesce } from '@quorate/runtime/internal';
import type { Redis, RedisConnection } from '@quorate/runtime/internal/redis';
import { PartitionReader } from './partitions.js';
import { entriesOf, type Entry, forgetConsumers, lowerOf, toRecord, trim } from './streams.js';

/** The surroundings of a member of a group in Redis. */
export interface RedisGroup extends ConsumeRequest {
  readonly redis: Redis;
  /** For everything but reading. */
  readonly control: RedisConnection;
  readonly runtime: Runtime;
  /** Topics by the names of their streams. */
  readonly streams: ReadonlyMap<string, string>;
  /** The lease of an ordered group. */
  readonly record: LeaseRecord;
  readonly leaseMs: number;
  /** Creates the group again if Redis has forgotten it. */
  readonly declare: () => Promise<void>;
  readonly missing: () => Promise<readonly string[]>;
}

/** One reading, from taking the lease or from a failure to the next. */
interface Reading {
  readonly reader: RedisConnection;
  readonly open: AbortSignal;
  readonly held: AbortSignal;
}

/** A read waits for so long. Members without an order then check for messages that a dead one has left. */
const BLOCK_MS = 1_000;
/** A partitioned member then looks whether it has got more partitions. */
const SHARE_BLOCK_MS = 250;
/** The consumer that has what members gave back, until another member claims it. */
const RETURNED = 'returned';

/** The commands of one member of a group. */
export class RedisMember implements MemberPort {
  readonly #group: RedisGroup;
  readonly #name: string;
  /** By stream, the ids of entries that are delivered and not acknowledged. */
  readonly #held: ReadonlyMap<string, Set<string>>;
  /** By stream, the last id that an ordered group has delivered under the present lease. */
  readonly #last = new Map<string, string>();
  #heldUnder: AbortSignal | undefined;
  readonly #leases: TopicLeases;
  readonly lease: MemberPort['lease'];
  readonly declare: () => Promise<void>;
  readonly missing: () => Promise<readonly string[]>;

  constructor(group: RedisGroup) {
    this.#group = group;
    // One member at a time reads for an ordered group, so that it needs only one name.
    this.#name = group.ordered ? 'active' : randomId(group.runtime);
    this.#held = new Map([...group.streams.keys()].map((stream) => [stream, new Set()]));
    this.declare = group.declare;
    this.missing = group.missing;
    this.#leases = new TopicLeases(group.record, group, group.runtime);
    this.lease = this.#leases.lease;
  }

  /** The streams that this member may read now. */
  #ownStreams(): string[] {
    const { streams, ordered } = this.#group;
    return [...streams]
      .filter(([, topic]) => !ordered || this.#leases.held.includes(topic))
      .map(([name]) => name);
  }

  /** Reads first what a former member has left behind, then what is new. */
  readonly receive: MemberPort['receive'] = async (open, held, answered) => {
    const { redis, runtime, ordered, leaseMs } = this.#group;
    const { share } = this.#leases;
    if (this.#heldUnder !== held) {
      for (const ids of [...this.#held.values(), this.#last]) ids.clear();
      share?.forgetMessages();
    }
    this.#heldUnder = held;
    const reader = redis.connection();
    const reading = { reader, open, held };
    const ignore = onAbort(open, () => {
      reader.close();
    });
    try {
      if (share !== undefined) await this.#receiveShare(reading, share, answered);
      /** When this reading first claimed each stream. */
      const begunAt = new Map<string, number>();
      for (let claimAt = -Infinity; !open.aborted; answered?.()) {
        const streams = this.#ownStreams();
        if (streams.length === 0) throw new Error('the lease has ended');
        const isDue = !ordered && runtime.monotonic() >= claimAt;
        if (isDue) claimAt = runtime.monotonic() + BLOCK_MS;
        for (const stream of streams.filter((name) => isDue || !begunAt.has(name))) {
          begunAt.set(stream, runtime.monotonic());
          await this.#claim(reading, stream, this.#afterLast(stream));
          answered?.();
        }
        const fresh = await this.#readNew(reading, streams);
        for (const stream of streams) {
          // A read of a connection that was dropped may still run on a server that was frozen, and take entries away.
          const mayHaveGaps = ordered && runtime.monotonic() < (begunAt.get(stream) ?? 0) + leaseMs;
          const entries = fresh.get(stream) ?? [];
          if (!mayHaveGaps || (await this.#comeNext(reading, stream, entries)))
            this.#deliver(reading, stream, entries, () => false);
          else await this.#claim(reading, stream, lowerOf(this.#afterLast(stream), entries[0]?.[0]), entries);
        }
      }
    } finally {
      ignore();
      reader.close();
    }
  };

  /** Receives the partitions of this member until the reading ends. */
  async #receiveShare(reading: Reading, share: PartitionShare, answered?: () => void): Promise<void> {
    const { runtime, group, streams, room } = this.#group;
    const { reader, open } = reading;
    const readers = [...streams.keys()].map((stream) => new PartitionReader(stream, group));
    for (; !open.aborted; answered?.()) {
      const own = this.#ownStreams();
      const idle = new Map<string, string>();
      for (const one of readers.filter(({ stream }) => own.includes(stream))) {
        const most = Math.ceil((await room()) / own.length);
        await share.fetch(async (partitions) => {
          if (partitions.length === 0) {
            idle.set(one.stream, '$');
            return;
          }
          const { found, idleAt } = await one.read(reader, partitions, most);
          for (const [partition, entries, wereRead] of found)
            this.#deliver(reading, one.stream, entries, () => wereRead, partition);
          if (idleAt !== undefined) idle.set(one.stream, idleAt);
        });
      }
      if (own.length === 0) await sleep(runtime, SHARE_BLOCK_MS, { signal: open });
      else if (idle.size === own.length)
        await reader.command(
          ['xread', 'COUNT', 1, 'BLOCK', SHARE_BLOCK_MS, 'STREAMS', ...idle.keys(), ...idle.values()],
          {
            timeoutMs: SHARE_BLOCK_MS + reader.timeoutMs,
          },
        );
    }
  }

  /** Claims pending entries from an id on: all of an ordered group, else those of members that are gone. The `fresh` ones were just read. */
  async #claim(reading: Reading, stream: string, from: string, fresh: readonly Entry[] = []): Promise<void> {
    const freshIds = new Set(fresh.map(([id]) => id));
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
      this.#deliver(reading, stream, answer[1], (id) => !freshIds.has(id));
      // An answer without entries is not the end.
      cursor = answer[0];
    } while (cursor !== '0-0');
  }

  /** Whether no entry is pending between the last delivery and these. Claiming would tell too, but sends them all again. */
  async #comeNext({ reader }: Reading, stream: string, [first]: readonly Entry[]): Promise<boolean> {
    if (first === undefined) return false;
    const pending = await reader.command([
      'xpending',
      stream,
      this.#group.group,
      this.#afterLast(stream),
      '+',
      1,
    ]);
    return (pending as [id: string][])[0]?.[0] === first[0];
  }

  async #readNew({ reader }: Reading, streams: readonly string[]): Promise<Map<string, readonly Entry[]>> {
    const { redis, group, room } = this.#group;
    const count = Math.ceil((await room()) / streams.length);
    const wanted = [...streams, ...streams.map(() => '>')];
    const answer = (await reader.command(
      ['xreadgroup', 'GROUP', group, this.#name, 'COUNT', count, 'BLOCK', BLOCK_MS, 'STREAMS', ...wanted],
      { timeoutMs: BLOCK_MS + reader.timeoutMs },
    )) as object | null;
    return new Map(
      entriesOf(answer ?? []).map(([name, entries]) => [
        name.slice(redis.keyPrefix.length),
        entries as Entry[],
      ]),
    );
  }

  #afterLast(stream: string): string {
    const [time, count] = this.#last.get(stream)?.split('-') ?? [];
    return time === undefined ? '0-0' : `${time}-${String(BigInt(count ?? 0) + 1n)}`;
  }

  #deliver(
    { held: signal }: Reading,
    stream: string,
    entries: readonly Entry[],
    wasRead: (id: string) => boolean,
    partition = 0,
  ): void {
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
      const record = toRecord(streams.get(stream) ?? '', fields);
      const letGo = this.#leases.share?.hold(partition, record.key);
      deliver({
        record,
        signal,
        redelivered: wasRead(id),
        acknowledge: async () => {
          await this.#acknowledge({ stream, id });
          held.delete(id);
          letGo?.();
        },
      });
    }
  }

  readonly #acknowledge = coalesce<{ readonly stream: string; readonly id: string }, undefined>(
    async (entries) => {
      const { control, group } = this.#group;
      const acknowledge = (stream: string): Promise<unknown> =>
        control.command([
          'xack',
          stream,
          group,
          ...entries.filter((one) => one.stream === stream).map(({ id }) => id),
        ]);
      await Promise.all([...new Set(entries.map(({ stream }) => stream))].map(acknowledge));
      return [];
    },
    { maxItems: 1_000 },
  );

  /** Shows that this member lives, trims the streams, and removes the names of members that are gone. */
  readonly keep: MemberPort['keep'] = async (signal) => {
    const { control, group, ordered, leaseMs, failed } = this.#group;
    for (const [stream, ids] of this.#held) {
      if (!ordered) await this.#setIdle(stream, this.#name, [...ids], 0, signal);
      Promise.all([trim(control, stream), forgetConsumers(control, stream, group, leaseMs)]).catch(failed);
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
        RETURNED,
        (pending as [id: string][]).map(([id]) => id),
        Math.ceil(leaseMs),
      );
      await forgetConsumers(control, stream, group, leaseMs, this.#name);
    }
  };

  async #setIdle(
    stream: string,
    consumer: string,
    ids: readonly string[],
    idleMs: number,
    signal?: AbortSignal,
  ): Promise<void> {
    const { control, group } = this.#group;
    if (ids.length > 0)
      await control.command(['xclaim', stream, group, consumer, 0, ...ids, 'IDLE', idleMs, 'JUSTID'], {
        signal,
      });
  }
}
