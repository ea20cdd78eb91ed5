/**
 * Redis or Valkey as a broker, by streams.
 *
 * @packageDocumentation
 */
import {
  coalesce,
  describeError,
  numberOption,
  optionNames,
  randomId,
  type Runtime,
  sleep,
  systemRuntime,
} from '@quorate/runtime';
import {
  type Broker,
  type BrokerDriver,
  BrokerError,
  type BrokerOptions,
  type BrokerRecord,
  type ConsumeRequest,
  createBroker,
  type DriverConsumer,
  type PublishOutcome,
  type Topics,
} from '@quorate/outbox-and-event-sync';
import { headersOf } from './headers.js';
import { unavailable } from './unavailable.js';

export {
  type InboxNodeRedis,
  type InboxRedis,
  redisInbox,
  type RedisInbox,
  type RedisInboxOptions,
  type RedisWrite,
} from '../redis-inbox.js';

/** The methods of an `ioredis` client (5 or 6) that the broker calls. */
export interface StreamsRedis {
  duplicate(options?: object): StreamsRedis;
  call(command: string, ...args: (string | number)[]): Promise<unknown>;
  multi(commands: unknown[][]): { exec(): Promise<[error: Error | null, result?: unknown][] | null> };
  disconnect(): void;
  on(event: string, listener: (...args: never[]) => void): unknown;
}

/** Options of {@link redisBroker}. */
export interface RedisBrokerOptions extends BrokerOptions {
  /**
   * The beginning of all names in Redis. The stream of a topic is `<prefix>:<topic>`.
   * @defaultValue 'quorate'
   */
  readonly prefix?: string;
  /**
   * How long a consumer that is silent keeps its messages, in milliseconds. After a crash the others wait this long.
   * @defaultValue 10_000
   */
  readonly leaseMs?: number;
}

/** Redis accepts strings of 512 MB; half of that leaves room for the command. */
const MAX_BYTES = 2 ** 28;
/** A read waits for so long, and then the member looks at its lease again. */
const BLOCK_MS = 1_000;
/** Standbys look for the lease this often, and members without an order for messages that a dead one has left. */
const LOOK_MS = 1_000;
/** Extends a lease that is still ours; an extension by zero milliseconds ends it. */
const EXTEND =
  "return redis.call('get', KEYS[1]) == ARGV[1] and redis.call('pexpire', KEYS[1], ARGV[2]) or 0";

/**
 * Redis as a broker, with a stream for each topic. Opens two connections like `redis`, one to publish and one for each
 * subscription that waits for messages.
 *
 * A message counts as published once Redis has answered; whether it survives a crash of Redis depends on its `appendfsync`. The
 * streams are trimmed to what some group has not acknowledged; a topic without groups grows. With Redis Cluster, choose a
 * `prefix` in braces, so that all streams are in one place.
 */
export function redisBroker<T extends object = Topics>(
  redis: StreamsRedis,
  options: RedisBrokerOptions = {},
): Broker<T> {
  const { prefix = 'quorate', leaseMs = 10_000, ...common } = options;
  optionNames('options', options, {
    prefix: true,
    leaseMs: true,
    runtime: true,
    onError: true,
    logger: true,
  });
  numberOption('leaseMs', leaseMs, { min: 100, max: 3_600_000 });
  return createBroker<T>(new RedisDriver(redis, prefix, leaseMs, common.runtime ?? systemRuntime), common);
}

class RedisDriver implements BrokerDriver {
  readonly name = 'Redis';
  readonly capabilities = { order: 'group', maxBytes: MAX_BYTES } as const;
  readonly #publisher: OwnConnection;

  constructor(
    readonly redis: StreamsRedis,
    readonly prefix: string,
    readonly leaseMs: number,
    readonly runtime: Runtime,
  ) {
    this.#publisher = new OwnConnection(redis);
  }

  readonly publish: BrokerDriver['publish'] = async (records) => {
    const commands = records.map((record) => [
      'xadd',
      this.#stream(record.topic),
      '*',
      ...Object.entries({
        id: record.id,
        key: record.key,
        payload: record.payload,
        headers: JSON.stringify(record.headers),
        createdAt: record.createdAt,
      }).flat(),
    ]);
    let results;
    try {
      // As a transaction, Redis refuses all or none for want of memory.
      results = await this.#publisher.client.multi(commands).exec();
    } catch (error) {
      throw unavailable('Redis did not answer', error);
    }
    return records.map((_, index): PublishOutcome => {
      const [error] = results?.[index] ?? [new Error('no answer')];
      if (error === null) return 'published';
      return {
        failed: new BrokerError('BROKER_REFUSED', `Redis did not take the message: ${error.message}`, {
          cause: error,
        }),
      };
    });
  };

  readonly declare: BrokerDriver['declare'] = async (topics, group) => {
    for (const topic of topics) {
      try {
        await this.redis.call('XGROUP', 'CREATE', this.#stream(topic), group, '0', 'MKSTREAM');
      } catch (error) {
        if (!describeError(error).includes('BUSYGROUP')) throw unavailable('Redis cannot be used', error);
      }
    }
  };

  readonly consume: BrokerDriver['consume'] = (request) => {
    const streams = new Map(request.topics.map((topic) => [this.#stream(topic), topic]));
    const lease = `${this.prefix}:lease:${request.group}`;
    const declare = (): Promise<void> => this.declare(request.topics, request.group, request.ordered);
    const consumer = new RedisConsumer(
      this.redis,
      { ...request, streams, lease, leaseMs: this.leaseMs, declare },
      this.runtime,
    );
    return Promise.resolve(consumer);
  };

  readonly close = (): Promise<void> => {
    this.#publisher.close();
    return Promise.resolve();
  };

  #stream(topic: string): string {
    return `${this.prefix}:topic:${topic}`;
  }
}

interface RedisRequest extends ConsumeRequest {
  /** Topics by the names of their streams. */
  readonly streams: ReadonlyMap<string, string>;
  /** The name of the lease of an ordered group. */
  readonly lease: string;
  readonly leaseMs: number;
  /** Creates the group again if Redis has forgotten it. */
  readonly declare: () => Promise<void>;
}

interface Place {
  readonly stream: string;
  readonly id: string;
}

type Entry = readonly [id: string, fields: readonly string[] | null];

class RedisConsumer implements DriverConsumer {
  readonly #name: string;
  /** Tells the lease of this member from that of any other. */
  readonly #token: string;
  readonly #reader: OwnConnection;
  readonly #stopping = new AbortController();
  readonly #closed = new AbortController();
  readonly #finished: Promise<void>;
  /** Entries that are delivered and not acknowledged. */
  readonly #held = new Map<string, Place>();
  /** Aborts when another member may have the entries of this one. */
  #lost = new AbortController();
  /** The value of `#lost` when the reading began. */
  #reading = this.#lost.signal;
  /** The end of the lease on the monotonic clock. */
  #leaseEnd = 0;
  #readerId: unknown = 0;

  constructor(
    readonly redis: StreamsRedis,
    readonly request: RedisRequest,
    readonly runtime: Runtime,
  ) {
    // One member at a time reads for an ordered group, so that it needs only one name.
    this.#token = randomId(runtime);
    this.#name = request.ordered ? 'active' : this.#token;
    this.#reader = new OwnConnection(redis);
    this.#finished = this.#run();
    void this.#keepAlive();
  }

  async #run(): Promise<void> {
    const { signal } = this.#stopping;
    while (!signal.aborted) {
      try {
        if (this.request.ordered) await this.#takeLease(signal);
        await this.#receive(signal);
      } catch (error) {
        if (this.#stopping.signal.aborted) return;
        this.request.failed(unavailable('Redis cannot be read', error));
        await sleep(this.runtime, LOOK_MS * this.runtime.random(), { signal }).catch(() => undefined);
        // It was started again without its data.
        if (describeError(error).includes('NOGROUP')) await this.request.declare().catch(() => undefined);
      }
    }
  }

  /** Resolves when this member is the one that reads. */
  async #takeLease(signal: AbortSignal): Promise<void> {
    const { lease, leaseMs } = this.request;
    while (!(await this.#extendLease(leaseMs))) {
      this.#lose();
      const begun = this.runtime.monotonic();
      const taken = await this.redis.call('SET', lease, this.#token, 'PX', leaseMs, 'NX');
      if (taken === 'OK') {
        this.#leaseEnd = begun + leaseMs;
        return;
      }
      await sleep(this.runtime, LOOK_MS, { signal });
    }
  }

  /** Reads until the lease is lost: first what a former member has left behind, then what is new. */
  async #receive(signal: AbortSignal): Promise<void> {
    const { ordered, leaseMs } = this.request;
    this.#reading = this.#lost.signal;
    this.#readerId = await this.#reader.client.call('CLIENT', 'ID');
    let lookedAt = Number.NEGATIVE_INFINITY;
    while (!signal.aborted && this.#mayDeliver()) {
      const now = this.runtime.monotonic();
      if (now - lookedAt >= (ordered ? Number.POSITIVE_INFINITY : LOOK_MS)) {
        lookedAt = now;
        for (const stream of this.request.streams.keys()) await this.#takeOver(stream, ordered ? 0 : leaseMs);
      }
      await this.#readNew();
    }
  }

  /** Claims the entries of members that are gone. */
  async #takeOver(stream: string, idleMs: number): Promise<void> {
    let cursor = '0-0';
    do {
      const count = await this.request.room();
      if (this.#stopping.signal.aborted) return;
      const answer = (await this.#reader.client.call(
        ...['XAUTOCLAIM', stream, this.request.group, this.#name],
        ...[idleMs, cursor, 'COUNT', count],
      )) as [next: string, entries: Entry[]];
      this.#deliver(stream, answer[1]);
      // An answer without entries is not the end.
      cursor = answer[0];
    } while (cursor !== '0-0');
  }

  async #readNew(): Promise<void> {
    const { group, streams, room } = this.request;
    const count = Math.ceil((await room()) / streams.size);
    if (this.#stopping.signal.aborted || !this.#mayDeliver()) return;
    const answer = (await this.#reader.client.call(
      ...['XREADGROUP', 'GROUP', group, this.#name, 'COUNT', count, 'BLOCK', BLOCK_MS],
      ...['STREAMS', ...streams.keys(), ...Array.from(streams, () => '>')],
    )) as [stream: string, entries: Entry[]][] | (string | Entry[])[] | null;
    for (const [stream, entries] of byStream(answer ?? [])) this.#deliver(stream, entries);
  }

  #deliver(stream: string, entries: readonly Entry[]): void {
    // Another member has them if the lease ended while Redis answered.
    if (!this.#mayDeliver()) return;
    const topic = this.request.streams.get(stream) ?? '';
    for (const [id, fields] of entries) {
      const place = { stream, id };
      const name = `${stream} ${id}`;
      if (this.#held.has(name)) continue;
      if (fields === null) {
        // It was trimmed before anybody was done with it.
        void this.#acknowledge(place).catch(() => undefined);
        continue;
      }
      this.#held.set(name, place);
      this.request.deliver({
        record: toRecord(topic, fields),
        signal: this.#lost.signal,
        acknowledge: async () => {
          await this.#acknowledge(place);
          this.#held.delete(name);
        },
      });
    }
  }

  readonly #acknowledge = coalesce<Place, undefined>(
    async (places) => {
      for (const stream of new Set(places.map((place) => place.stream))) {
        const ids = places.filter((place) => place.stream === stream).map(({ id }) => id);
        await this.redis.call('XACK', stream, this.request.group, ...ids);
      }
      return [];
    },
    { maxItems: 1_000 },
  );

  /** Shows three times in each lease that this member lives, and trims the streams. */
  async #keepAlive(): Promise<void> {
    const { ordered, leaseMs, streams } = this.request;
    const { signal } = this.#closed;
    while (!signal.aborted) {
      try {
        await sleep(this.runtime, leaseMs / 3, { signal, keepAlive: false });
        if (!ordered) await this.#claimHeld(0);
        else if (!this.#leaseIsOver()) await this.#extendLease(leaseMs);
        for (const stream of streams.keys()) await this.#trim(stream);
      } catch (error) {
        if (!this.#closed.signal.aborted) this.request.failed(unavailable('Redis did not answer', error));
      }
    }
  }

  /** Sets for how long the entries of this member have been idle. */
  async #claimHeld(idleMs: number): Promise<void> {
    for (const stream of this.request.streams.keys()) {
      const ids = [...this.#held.values()].filter((place) => place.stream === stream).map(({ id }) => id);
      if (ids.length === 0) continue;
      await this.redis.call(
        ...['XCLAIM', stream, this.request.group, this.#name, 0, ...ids],
        ...['IDLE', idleMs, 'JUSTID'],
      );
    }
  }

  /** Whether the lease is still ours and now ends after `leaseMs`; after zero, it is given up. */
  async #extendLease(leaseMs: number): Promise<boolean> {
    const begun = this.runtime.monotonic();
    const extended = await this.redis.call('EVAL', EXTEND, 1, this.request.lease, this.#token, leaseMs);
    if (extended !== 1) return false;
    this.#leaseEnd = begun + leaseMs;
    return true;
  }

  /** A late renewal can bring the lease back after entries were given up. The reading then has to begin again, with those. */
  #mayDeliver(): boolean {
    return !this.#leaseIsOver() && !this.#reading.aborted;
  }

  #leaseIsOver(): boolean {
    if (!this.request.ordered || this.runtime.monotonic() < this.#leaseEnd) return false;
    this.#lose();
    return true;
  }

  #lose(): void {
    this.#lost.abort();
    this.#lost = new AbortController();
    this.#held.clear();
  }

  /** Removes the entries that every group is done with. */
  async #trim(stream: string): Promise<void> {
    const groups = (await this.redis.call('XINFO', 'GROUPS', stream)) as unknown[][];
    let oldest: string | undefined;
    for (const fields of groups) {
      const { name, 'last-delivered-id': delivered } = Object.fromEntries(pairs(fields)) as Record<
        string,
        string
      >;
      const [, pending] = (await this.redis.call('XPENDING', stream, String(name))) as [
        number,
        string | null,
      ];
      const needed = pending ?? delivered ?? '0-0';
      if (oldest === undefined || compareIds(needed, oldest) < 0) oldest = needed;
    }
    if (oldest !== undefined) await this.redis.call('XTRIM', stream, 'MINID', oldest);
  }

  readonly stop = async (): Promise<void> => {
    this.#stopping.abort();
    await this.redis.call('CLIENT', 'UNBLOCK', String(this.#readerId)).catch(() => undefined);
    await this.#finished;
  };

  readonly close = async (): Promise<void> => {
    this.#stopping.abort();
    this.#closed.abort();
    this.#lost.abort();
    this.#reader.close();
    if (this.request.ordered) await this.#extendLease(0);
    else await this.#claimHeld(this.request.leaseMs);
  };
}

/**
 * A connection like the user's that is replaced when it is lost, so that its unanswered commands fail. If ioredis connected
 * again, it would repeat them, and version 6.0 could leave them open for ever.
 */
class OwnConnection {
  #client: StreamsRedis | undefined;
  #isClosed = false;

  constructor(readonly model: StreamsRedis) {}

  get client(): StreamsRedis {
    if (this.#isClosed) throw new BrokerError('BROKER_CLOSED', 'the connection to Redis was closed');
    if (this.#client !== undefined) return this.#client;
    // A `blockingTimeout` would turn a late answer into an empty one, and strand its entries.
    this.#client = this.model.duplicate({
      retryStrategy: () => null,
      enableOfflineQueue: true,
      blockingTimeout: 0,
    });
    // Without a listener ioredis prints each failed attempt to connect.
    this.#client.on('error', () => undefined);
    this.#client.on('end', () => (this.#client = undefined));
    return this.#client;
  }

  close(): void {
    this.#isClosed = true;
    this.#client?.disconnect();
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
function byStream(
  answer: [stream: string, entries: Entry[]][] | (string | Entry[])[],
): [stream: string, entries: Entry[]][] {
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

/** Compares ids such as `1526919030474-55`, whose parts have 64 bits. */
function compareIds(a: string, b: string): number {
  const [aTime = '0', aCount = '0'] = a.split('-');
  const [bTime = '0', bCount = '0'] = b.split('-');
  return aTime === bTime ? Number(BigInt(aCount) - BigInt(bCount)) : Number(BigInt(aTime) - BigInt(bTime));
}
