/**
 * Fetches the messages of topics with limits. The relay's own loop leaves these topics out, so they delay no other.
 *
 *     read a few messages ─► ask for permits ─┬─ granted ────────────► courier
 *            ▲                                ├─ the topic is full ──► forget them, and close the topic for a while
 *            └── a slot is free ───────────── └─ their key is full ──► park them, see `parked-keys.ts`
 *
 * Memory holds only messages with a permit, and a time for each limit that something waits for.
 */
import type { Health } from '@quorate/runtime';
import {
  describeValue,
  HealthTracker,
  type Loop,
  OVERDUE_MS,
  SerialQueue,
  startLoop,
  worstHealth,
} from '@quorate/runtime/internal';
import { type Bucket, bucketsOf, Limiter, Permit } from '@quorate/sql/internal';
import type { InFlight } from '../../core/delivery.js';
import { OutboxError } from '../../errors.js';
import { BACKED_UP_MS, type Courier } from '../delivery/courier.js';
import { markReplaced, thinOut } from '../delivery/dedupe.js';
import { type Hold, leasesOf } from '../leases/leases.js';
import type { PageReader } from '../reading/page-reader.js';
import { MIN_POLL_MS, SEARCH_PAUSE_FACTOR } from '../reading/pages.js';
import type { RelaySettings } from '../options/relay-options.js';
import type { Admission, Fetched } from '../../store-contracts/relay-store.js';
import type { ParkedKeyStore, Parking, RelayStores } from '../../store-contracts/relay-stores.js';
import type { TopicSettings } from '../options/topic-options.js';

/** The rest of the relay. */
export interface LimitedTopicsHost<T extends object> {
  readonly stores: RelayStores<T>;
  readonly pages: PageReader<T>;
  readonly inFlight: InFlight<Fetched<T>>;
  readonly courier: Courier<T>;
  isPaused(topic: string): boolean;
  /** Passes on the messages that are still ours, and returns them. */
  handOver(messages: readonly Fetched<T>[], holds: readonly Hold[]): Promise<readonly Fetched<T>[]>;
}

/** The relay's state for a topic with limits. Times are monotonic. */
interface Lane {
  readonly topic: string;
  /** Set while a limit of the whole topic has no slot. */
  closed?: { readonly bucketId: string; readonly until: number } | undefined;
  /** The limits for which keys are parked, each with the time to ask again. */
  readonly parked: Map<string, number>;
  /** The partitions whose limits are all in `parked`. In a new one, another relay may have parked keys. */
  readonly known: WeakSet<Hold>;
  /** When to list the limits again. The last holder of a partition may park keys just after it has handed the partition over. */
  listAt: number;
  hasMessages: boolean;
  /** Whether the last page had messages to park, so that the next should be long. */
  isParking: boolean;
  /** Parked and new messages take turns in asking first. */
  parkedFirst: boolean;
  searchAt: number;
  /** Rises each time that the topic gets permits. Of topics that share a limit, the one with the lowest asks first. */
  turn: number;
  lastPartition: number;
}

/** The first message of a key, and the limit under which it was parked. */
interface Candidate<T extends object> {
  readonly fetched: Fetched<T>;
  readonly parkedFor?: string;
}

/** The most permits that one turn asks for, and the most limits whose parked keys it reads. */
const MOST = { permits: 64, parkedLimits: 16 };
/** A block lasts this long, and ends at least `spacingMs` after the one before it, so that a long line is renewed slowly. */
const PARK = { forMs: 30_000, spacingMs: 2 };
/** The least pause between two listings of the parked limits, also as a multiple of the last one's duration. */
const LIST = { everyMs: 1_000, pauseFactor: 20 };

/** The fetching of a relay's topics with limits. Without such topics it sends no statement. */
export class LimitedTopics<T extends object> {
  readonly #settings: RelaySettings<T>;
  readonly #host: LimitedTopicsHost<T>;
  readonly #limiter: Limiter;
  readonly #parkedKeys: ParkedKeyStore<T>;
  /** Notices handlers that keep their slots long after their time limit. */
  readonly #hangs: HealthTracker;
  readonly #lanes = new Map<string, Lane>();
  /** The buckets in which this relay has freed a slot since it last asked. */
  readonly #freed = new Set<string>();
  #loop: Loop | undefined;
  readonly #fetches = new SerialQueue();
  #delayMs = MIN_POLL_MS;
  #lastBlockEndsAt = 0;
  #turns = 0;

  constructor(settings: RelaySettings<T>, host: LimitedTopicsHost<T>) {
    const { runtime, leaseMs, failures } = settings;
    this.#settings = settings;
    this.#host = host;
    this.#parkedKeys = host.stores.parkedKeys;
    this.#hangs = new HealthTracker(runtime, {
      stalledAfterMs: Infinity,
      report: (error) => {
        failures.report(error, 'a handler seems to hang');
      },
    });
    this.#limiter = new Limiter({
      store: host.stores.limits,
      runtime,
      leaseMs,
      report: (error) => {
        failures.error('heartbeat', error);
      },
      onFree: (bucket) => {
        this.#reopen(bucket);
      },
    });
  }

  /** The topics with limits. */
  get topics(): readonly string[] {
    return this.#settings.handlers?.limited() ?? [];
  }

  /** Whether such a topic had messages at the last poll. They may clog the queues. */
  get hasMessages(): boolean {
    return [...this.#lanes.values()].some(({ hasMessages }) => hasMessages);
  }

  /** The topics whose limits have no slot, and the milliseconds until one of them or a parked key may get one. */
  waits(): { readonly closed: readonly string[]; readonly dueMs: number } {
    const now = this.#settings.runtime.monotonic();
    const closed: string[] = [];
    let dueAt = Infinity;
    for (const lane of this.#lanes.values()) {
      if (this.#host.isPaused(lane.topic)) continue;
      if (lane.closed !== undefined) closed.push(lane.topic);
      for (const at of lane.closed === undefined ? lane.parked.values() : [lane.closed.until])
        dueAt = Math.min(dueAt, at);
    }
    return { closed, dueMs: Math.max(0, dueAt - now) };
  }

  start(): void {
    const { runtime, timeoutMs, failures, handlers } = this.#settings;
    if (handlers === undefined) return;
    this.#loop = startLoop({
      runtime,
      what: 'fetching messages of topics with limits',
      turnTimeoutMs: 4 * timeoutMs,
      turn: async ({ signal, progress }) => {
        const hasMoved = await this.fetch(signal, { progress });
        return this.#nextDelayMs(hasMoved);
      },
      report(error) {
        failures.error('fetch', error);
      },
    });
  }

  wake(delayMs = 0): void {
    if (this.#lanes.size > 0) this.#loop?.wake(delayMs);
  }

  /** Serves each topic once, and returns whether another turn may get further at once. A drain also asks for closed topics. */
  fetch(
    signal: AbortSignal,
    turn: { readonly isDrain?: true; readonly progress?: () => void },
  ): Promise<boolean> {
    return this.#fetches.run(async () => {
      const { pages } = this.#host;
      const open = this.#openLanes(turn.isDrain === true);
      const found = await pages.find([...open.keys()], open.size === 0 ? [] : pages.turnAfter(-1));
      let hasMoved = false;
      for (const [topic, lane] of open) {
        const holds = found.get(topic);
        const settings = this.#settings.handlers?.get(topic);
        lane.hasMessages = holds !== undefined;
        if (holds === undefined) lane.parked.clear();
        else if (settings !== undefined && (await this.#serve(lane, settings, holds, signal)))
          hasMoved = true;
        turn.progress?.();
      }
      return hasMoved;
    });
  }

  /** Tells the database of the slots that are free again. */
  flush(): Promise<void> {
    return this.#limiter.flush();
  }

  health(): Health | undefined {
    return this.#loop && worstHealth(this.#loop.health(), this.#limiter.health(), this.#hangs.health());
  }

  /** Fetches no more, and gives the slots back once the handlers have ended. */
  async close(handlersEnded: Promise<void>): Promise<void> {
    await Promise.all([this.#loop?.stop(Infinity), handlersEnded]);
    this.#hangs.stopped();
    await this.#limiter.close();
  }

  #openLanes(isDrain: boolean): Map<string, Lane> {
    const { runtime, concurrency, maxInFlight } = this.#settings;
    const { courier, inFlight } = this.#host;
    const { topics } = this;
    const open = new Map<string, Lane>();
    for (const topic of this.#lanes.keys()) if (!topics.includes(topic)) this.#lanes.delete(topic);
    for (const topic of topics) {
      const lane = this.#lanes.get(topic) ?? newLane(topic);
      this.#lanes.set(topic, lane);
      if (isDrain) lane.searchAt = 0;
      if (isDrain || (lane.closed?.until ?? 0) <= runtime.monotonic()) lane.closed = undefined;
      const hasRoom = courier.waiting(topic) < concurrency && inFlight.messages < maxInFlight;
      if (lane.closed === undefined && hasRoom && !this.#host.isPaused(topic)) open.set(topic, lane);
    }
    return new Map([...open].sort(([, a], [, b]) => a.turn - b.turn));
  }

  async #serve(
    lane: Lane,
    topic: TopicSettings,
    found: readonly Hold[],
    signal: AbortSignal,
  ): Promise<boolean> {
    const { inFlight, pages } = this.#host;
    const holds = pages.turnAfter(lane.lastPartition, found);
    const totals = topic.limits.flatMap(({ key, limit }) => (key === undefined ? limit : []));
    const room = this.#settings.maxInFlight - inFlight.messages;
    const most = Math.max(1, Math.min(MOST.permits, room, ...totals));
    // A key that is in flight during the read may show a message that is already done.
    const busyKeys = new Set(inFlight.keyHashes({ only: [lane.topic], without: [] }));
    const parked = await this.#readParked(lane, topic, holds, most, busyKeys);
    const fresh = await this.#readFresh(lane, topic, holds, most);
    lane.parkedFirst = !lane.parkedFirst;
    const candidates = firstOfEachKey(lane.parkedFirst ? [...parked, ...fresh] : [...fresh, ...parked]);
    signal.throwIfAborted();
    const sorted = await this.#sort(lane, topic, candidates, most);
    let passed: readonly Fetched<T>[] = [];
    try {
      await this.#parkedKeys.change(sorted.unparked, sorted.toPark);
      sorted.admitted = await markReplaced(this.#host.stores.dedupe, sorted.admitted);
      signal.throwIfAborted();
      passed = await this.#host.handOver(sorted.admitted, holds);
    } finally {
      for (const fetched of sorted.admitted)
        if (fetched.isReplaced || !passed.includes(fetched)) fetched.admission?.cancel();
    }
    if (passed.length > 0) lane.turn = ++this.#turns;
    lane.isParking = sorted.toPark.length > 0;
    // Dropping a replaced message does not use up the turn of its partition.
    lane.lastPartition = passed.findLast(({ isReplaced }) => !isReplaced)?.partition ?? lane.lastPartition;
    return (
      passed.length > 0 || lane.isParking || (lane.closed === undefined && this.#dueBuckets(lane).length > 0)
    );
  }

  /** Reads the keys that are parked for limits which may have a slot by now. */
  async #readParked(
    lane: Lane,
    { limits }: TopicSettings,
    holds: readonly Hold[],
    most: number,
    busyKeys: ReadonlySet<number>,
  ): Promise<Candidate<T>[]> {
    const keyed = limits.flatMap(({ key, limit }) => (key === undefined ? [] : limit));
    const partitions = holds.map(({ partition }) => partition);
    await this.#listParked(lane, holds);
    const candidates: Candidate<T>[] = [];
    // One more than a key can have, so that the refusal tells when to ask again.
    const each = Math.min(most, Math.min(...keyed) + 1);
    for (const parkedFor of this.#dueBuckets(lane).slice(0, MOST.parkedLimits)) {
      if (candidates.length >= most) break;
      const rows = await this.#parkedKeys.read(lane.topic, parkedFor, partitions, each, leasesOf(holds));
      const idle = rows.filter(({ keyHash }) => !busyKeys.has(keyHash));
      const free = await thinOut(this.#host.stores.dedupe, idle);
      candidates.push(...free.map((fetched) => ({ fetched, parkedFor })));
      // It goes to the end of the map, so that the limits take turns.
      lane.parked.delete(parkedFor);
      const dueAt = free.length > 0 ? 0 : this.#settings.runtime.monotonic() + BACKED_UP_MS;
      if (rows.length > 0) lane.parked.set(parkedFor, dueAt);
    }
    return candidates;
  }

  /** Finds the limits for which keys were parked without this relay's knowledge. */
  async #listParked(lane: Lane, holds: readonly Hold[]): Promise<void> {
    const { runtime } = this.#settings;
    const begunAt = runtime.monotonic();
    const hasNew = !holds.every((hold) => lane.known.has(hold));
    if (!hasNew && begunAt < lane.listAt) return;
    const partitions = holds.map(({ partition }) => partition);
    for (const id of await this.#parkedKeys.buckets(lane.topic, partitions))
      if (hasNew || !lane.parked.has(id)) lane.parked.set(id, 0);
    for (const hold of holds) lane.known.add(hold);
    const now = runtime.monotonic();
    lane.listAt = now + Math.min(PARK.forMs, Math.max(LIST.everyMs, LIST.pauseFactor * (now - begunAt)));
  }

  async #readFresh(
    lane: Lane,
    topic: TopicSettings,
    holds: readonly Hold[],
    most: number,
  ): Promise<Candidate<T>[]> {
    const { runtime, batchSize } = this.#settings;
    const begunAt = runtime.monotonic();
    if (begunAt < lane.searchAt) return [];
    const limit = lane.isParking ? Math.max(most, batchSize) : most;
    const { pages, stores } = this.#host;
    const read = async (rows: number): Promise<Fetched<T>[]> =>
      thinOut(stores.dedupe, await pages.read({ limit: rows, topic: lane.topic, withoutTopics: [] }, holds));
    let page = await read(limit);
    // Replaced messages need no permit, and must leave faster than they come.
    if (page.length === limit && limit < batchSize && page.some(({ isReplaced }) => isReplaced))
      page = await read(batchSize);
    const now = runtime.monotonic();
    // A page that is not full has passed over all blocked keys, of which there may be many.
    const mayBeSlow = page.length === 0 || topic.limits.some(({ key }) => key !== undefined);
    if (page.length < limit && mayBeSlow) lane.searchAt = now + SEARCH_PAUSE_FACTOR * (now - begunAt);
    return page.map((fetched) => ({ fetched }));
  }

  /** Asks for permits, and sorts the candidates by the answers. Those that are in no list stay as they are. */
  async #sort(
    lane: Lane,
    { limits, timeoutMs = this.#settings.publishTimeoutMs }: TopicSettings,
    candidates: readonly Candidate<T>[],
    most: number,
  ): Promise<{ admitted: Fetched<T>[]; unparked: Fetched<T>[]; toPark: Parking<T>[] }> {
    const sorted = { admitted: [] as Fetched<T>[], unparked: [] as Fetched<T>[], toPark: [] as Parking<T>[] };
    const admit = ({ fetched, parkedFor }: Candidate<T>, admission?: Admission): void => {
      sorted.admitted.push(admission === undefined ? fetched : { ...fetched, admission });
      if (parkedFor !== undefined) sorted.unparked.push(fetched);
    };
    const park = ({ fetched, parkedFor }: Candidate<T>, bucketId: string): void => {
      if (parkedFor === bucketId) return;
      if (parkedFor !== undefined) sorted.unparked.push(fetched);
      sorted.toPark.push({ fetched, bucketId, forMs: this.#nextBlockMs() });
    };
    const asking: (Candidate<T> & { readonly buckets: readonly Bucket[] })[] = [];
    for (const candidate of candidates) {
      const { fetched } = candidate;
      try {
        const buckets = fetched.isReplaced === true ? [] : bucketsOf(limits, fetched.message);
        // A new message joins the end of the line of its key.
        const line =
          candidate.parkedFor === undefined ? buckets.find(({ id }) => lane.parked.has(id)) : undefined;
        if (buckets.length === 0) admit(candidate);
        else if (line !== undefined) park(candidate, line.id);
        else asking.push({ ...candidate, buckets });
      } catch (error) {
        admit(candidate, failing(error));
      }
    }
    const asked = asking.slice(0, most);
    this.#freed.clear();
    const answers = asked.length === 0 ? [] : await this.#limiter.take(asked.map(({ buckets }) => buckets));
    for (const [index, candidate] of asked.entries()) {
      const answer = answers[index];
      if (answer instanceof Permit) admit(candidate, this.#watched(answer, lane.topic, timeoutMs));
      else if (answer !== undefined) {
        const { id: bucketId, isKeyed } = answer.bucket;
        const until = this.#freed.has(bucketId) ? 0 : this.#settings.runtime.monotonic() + answer.waitMs;
        if (!isKeyed) lane.closed = { bucketId, until };
        else {
          lane.parked.set(bucketId, until);
          park(candidate, bucketId);
        }
      }
    }
    return sorted;
  }

  /** A handler that never ends keeps its slot, so its topic may stand still without any further failure. */
  #watched(permit: Permit, topic: string, timeoutMs: number): Admission {
    if (permit.buckets.every(({ perMs }) => perMs > 0)) return permit;
    const overdue = (): Error =>
      new OutboxError(
        'HANDLER_KEEPS_SLOT',
        `a handler of ${describeValue(topic)} still runs a minute after its time limit, and keeps its slot of the topic's ` +
          'concurrency; let it end when its signal aborts, or restart this process',
      );
    return {
      signal: permit.signal,
      isValid: () => permit.isValid(),
      cancel: permit.cancel.bind(permit),
      run: (handler) => {
        const debt = this.#hangs.owes(topic, timeoutMs + OVERDUE_MS, overdue);
        return permit.run(handler).finally(() => {
          debt.settled();
        });
      },
    };
  }

  #dueBuckets({ parked }: Lane): string[] {
    const now = this.#settings.runtime.monotonic();
    return [...parked].flatMap(([id, dueAt]) => (dueAt <= now ? id : []));
  }

  #nextBlockMs(): number {
    const now = this.#settings.runtime.monotonic();
    this.#lastBlockEndsAt = Math.max(now + PARK.forMs, this.#lastBlockEndsAt + PARK.spacingMs);
    return this.#lastBlockEndsAt - now;
  }

  #reopen({ id }: Bucket): void {
    this.#freed.add(id);
    for (const lane of this.#lanes.values()) {
      if (lane.closed?.bucketId === id) lane.closed = undefined;
      if (lane.parked.has(id)) lane.parked.set(id, 0);
    }
    this.wake();
  }

  #nextDelayMs(hasMoved: boolean): number {
    const { runtime, pollMs } = this.#settings;
    this.#delayMs = hasMoved ? MIN_POLL_MS : Math.min(pollMs, this.#delayMs * 2);
    if (hasMoved) return 0;
    const now = runtime.monotonic();
    let nextAt = now + this.#delayMs;
    for (const { closed, parked, searchAt } of this.#lanes.values()) {
      if (closed !== undefined) nextAt = Math.min(nextAt, closed.until);
      else for (const at of [...parked.values(), searchAt]) if (at > now) nextAt = Math.min(nextAt, at);
    }
    return Math.max(1, nextAt - now);
  }
}

function newLane(topic: string): Lane {
  return {
    topic,
    parked: new Map(),
    known: new WeakSet(),
    listAt: 0,
    hasMessages: true,
    isParking: false,
    parkedFirst: false,
    searchAt: 0,
    turn: 0,
    lastPartition: -1,
  };
}

/** The first message of each key that needs a handler, and all that are replaced. */
function firstOfEachKey<T extends object>(candidates: readonly Candidate<T>[]): Candidate<T>[] {
  const first = new Map<number | string, Candidate<T>>();
  for (const candidate of candidates) {
    const { keyHash, seq, isReplaced } = candidate.fetched;
    const name = isReplaced ? `${keyHash} ${seq}` : keyHash;
    // A block that has just ended shows its key in both reads.
    if (!first.has(name)) first.set(name, candidate);
  }
  return [...first.values()];
}

/** A message whose `key` function throws fails as if its handler had. */
function failing(error: unknown): Admission {
  return {
    isValid: () => true,
    run: () => {
      throw error;
    },
    cancel: () => undefined,
  };
}
