/**
 * The way of a message through a relay; {@link Pipeline.deliverPage} tells it.
 *
 *     read ─────────▶ admit ───────────▶ call ────────▶ settle
 *     PageReader      LeaseKeeper        Courier        LeaseKeeper
 *     LimitedTopics   InFlight
 *
 * The parts are joined here. `poller.ts` and `drain.ts` decide when a page is read.
 */
import { deferred } from '@quorate/runtime';
import { detached, SerialQueue } from '@quorate/runtime/internal';
import { InFlight } from '../core/delivery.js';
import { hasTopic } from '../core/topics.js';
import { isMark } from '../messages/removal-marks.js';
import type { Stored } from '../store-contracts/message-table.js';
import {
  type Fetched,
  fetchedMessage,
  type Judged,
  type Settlement,
} from '../store-contracts/relay-store.js';
import type { RelayStores } from '../store-contracts/relay-stores.js';
import { Courier } from './delivery/courier.js';
import { CrashWatch } from './delivery/crash-watch.js';
import { forgetDedupeKeys, markReplaced } from './delivery/dedupe.js';
import { reportRepeatedId } from './delivery/repeated-ids.js';
import { StartLog } from './delivery/start-log.js';
import { TopicSlots } from './delivery/topic-slots.js';
import { type Hold, LeaseKeeper, leasesOf } from './leases/leases.js';
import { LimitedTopics } from './limits/limited-topics.js';
import type { RelaySettings } from './options/relay-options.js';
import { Leftovers } from './reading/leftovers.js';
import { type NextPage, planPage } from './delivery/page-plan.js';
import { PageReader } from './reading/page-reader.js';
import { Pauses } from './reading/pauses.js';

/** Topics whose time limit is above `overMs` are read apart this often while they have slow handlers. */
const APART = { overMs: 30_000, everyMs: 1_000 };

/** The news by which the poller times its next page. */
export interface PipelineListener<T extends object> {
  /** Partitions were acquired, or a topic was resumed. */
  wake(): void;
  /** Calls have ended, and their verdicts are about to be written. */
  onJudged(judged: readonly Judged<T>[]): void;
  /** Verdicts were written or a slot is free, so there is room for more messages. */
  onSettled(): void;
}

/** The parts of one relay that carry messages. */
export class Pipeline<T extends object> {
  readonly settings: RelaySettings<T>;
  readonly stores: RelayStores<T>;
  readonly leases: LeaseKeeper<T>;
  readonly pauses: Pauses;
  readonly leftovers: Leftovers<T>;
  readonly limited: LimitedTopics<T>;
  readonly inFlight: InFlight<Fetched<T>>;
  readonly starts: StartLog<T>;
  readonly slots: TopicSlots;
  readonly courier: Courier<T>;
  readonly #listener: PipelineListener<T>;
  readonly #crashes: CrashWatch<T>;
  readonly #pages: PageReader<T>;
  /** Two pages that are read at a time could hold the same messages. */
  readonly #reads = new SerialQueue();
  /** The partition that the last page ended with: the next page begins after it. */
  #lastPartition = -1;
  /** The same for each topic that was read by itself. */
  readonly #lastPartitionOf = new Map<string, number>();
  /** Whether the last page filled a call of the publisher. */
  #hasFilledBatch = false;
  /** Whether the last page was full, so that new messages have to wait for their turn. */
  #hasBacklog = false;
  /** Whether the last page may have left messages behind, or one of its messages has come back. */
  #hasLeftSome = true;
  /** The rows of all reads so far. */
  #rowsRead = 0;
  #readApartAt = 0;
  #change = deferred();

  constructor(settings: RelaySettings<T>, stores: RelayStores<T>, listener: PipelineListener<T>) {
    this.settings = settings;
    this.stores = stores;
    this.#listener = listener;
    this.pauses = new Pauses(() => {
      listener.wake();
    });
    this.leftovers = new Leftovers(settings, stores);
    this.inFlight = new InFlight(settings.shape);
    this.#crashes = new CrashWatch(settings, stores.crashNotes);
    this.starts = new StartLog(settings, stores.removals, this.inFlight.all);
    const source = {
      settle: (judged: readonly Judged<T>[]) => this.#settle(judged),
      // The next message of a leased key belongs to the new holder of its partition.
      mayBegin: (fetched: Fetched<T>) =>
        !this.pauses.topics.has(fetched.topic) && !this.leases.keys.covers(fetched),
      checkLease: () => {
        this.leases.checkLease();
      },
      onRoom: () => {
        this.#change.resolve();
        listener.onSettled();
        if (this.limited.hasMessages) this.limited.wake();
        this.leases.releaseDrained().catch((error: unknown) => {
          this.settings.failures.error('settle', error);
        });
      },
      crashes: this.#crashes,
      starts: this.starts,
    };
    this.slots = new TopicSlots(settings);
    this.courier = new Courier(settings, source, this.inFlight, this.slots);
    this.leases = new LeaseKeeper(stores, settings, {
      inFlight: this.inFlight.all,
      recall: (messages) => {
        this.courier.recall(messages);
      },
      paused: () => {
        this.courier.notePause();
      },
      acquired: (partitions, isAfterCrash) => {
        this.#crashes.acquired(partitions, isAfterCrash);
        this.#change.resolve();
        listener.wake();
      },
      lost: (messages) => {
        this.courier.drop(messages);
      },
      beforeHeartbeat: () => {
        const notePaused = this.pauses.beforeHeartbeat();
        return (entries) => {
          this.starts.follow(entries);
          notePaused(entries.filter((entry) => !isMark(entry)));
        };
      },
    });
    this.#pages = new PageReader(stores, this.leases, this.inFlight);
    this.limited = new LimitedTopics(settings, {
      stores,
      pages: this.#pages,
      inFlight: this.inFlight,
      courier: this.courier,
      isPaused: (topic) => this.pauses.isRelayPaused || this.pauses.topics.has(topic),
      handOver: async (messages, holds) => {
        await this.#crashes.prepare();
        this.#crashes.fetched(messages, []);
        const calls = this.#admit(messages, holds);
        this.courier.accept(calls);
        return calls.flat();
      },
    });
  }

  /** Whether the end of a call may free messages that a read has passed over. */
  get mayFreeMessages(): boolean {
    return this.#hasLeftSome || this.courier.queue.backedUp.length > 0;
  }

  /** The page that the ordinary topics read next, if any. */
  nextPage(): NextPage | undefined {
    // Pages are read one after the other, so a backlog drains faster when each feeds two calls.
    const calls = this.#hasFilledBatch && this.slots.freeFor('') >= 2 ? 2 : 1;
    return planPage(this.settings, this.courier, this.inFlight, calls);
  }

  /**
   * Sends one page on its way, and returns its number of rows. It does not wait for the calls: the courier starts each when a
   * slot is free, and brings the verdicts of many pages to `#settle` together.
   */
  deliverPage(request: NextPage, signal: AbortSignal): Promise<number> {
    return this.#reads.run(async () => {
      this.#hasLeftSome = this.inFlight.messages > 0 || request.withoutTopics.length > 0;
      const { page, holds } = await this.#read(request, signal);
      const calls = this.#admit(page, holds);
      const { publishBatch, batchSize } = this.settings;
      const admitted = calls.reduce((sum, { length }) => sum + length, 0);
      this.#rowsRead += page.length;
      this.#hasBacklog = page.length === request.limit;
      this.#hasLeftSome ||= this.#hasBacklog || admitted < page.length;
      this.#hasFilledBatch = publishBatch !== undefined && admitted >= batchSize;
      this.courier.accept(calls);
      return page.length;
    });
  }

  /**
   * Runs a write, and sends its messages on their way as if a page had brought them. That needs a relay without a backlog, and no
   * read meanwhile that may have had them. Any others wait for a page.
   */
  async takeStored(write: () => Promise<Stored>, isRunning: () => boolean): Promise<void> {
    const [holds, rowsRead] = [this.leases.usable(), this.#rowsRead];
    const { firsts, count, notify } = await write();
    const isOpen = ({ topic, partition }: Fetched<T>): boolean =>
      !this.pauses.topics.has(topic) &&
      ![...this.limited.topics, ...this.courier.queue.backedUp].includes(topic) &&
      holds.some((hold) => hold.partition === partition && hasTopic(this.leases.topicsOf(hold), topic));
    const admit = async (): Promise<number> => {
      await this.#crashes.prepare();
      if (!isRunning() || this.#hasBacklog || this.#rowsRead !== rowsRead || this.nextPage() === undefined)
        return 0;
      const leases = leasesOf(holds);
      const page = firsts.map((row) => fetchedMessage<T>(row, leases)).filter(isOpen);
      this.#crashes.fetched(page, []);
      const calls = this.#admit(page, holds);
      this.courier.accept(calls);
      return calls.flat().length;
    };
    // The write has succeeded, whatever becomes of this.
    void detached(() => this.#reads.run(admit))
      .catch(() => 0)
      .then((admitted) => {
        if (admitted === count) return;
        notify();
        this.#listener.wake();
      });
  }

  /** Reads for each topic that is backed up what it can start, and returns the number of rows. */
  async refill(signal: AbortSignal): Promise<number> {
    let rows = 0;
    for (const topic of this.courier.queue.backedUp)
      rows += await this.#reads.run(() => this.#refill(topic, signal));
    return rows;
  }

  /** Resolves when messages are next settled, partitions are acquired, or the relay closes. For one waiter at a time. */
  nextChange(): Promise<void> {
    this.#change = deferred();
    return this.#change.promise;
  }

  /** Messages that wait for a limit are due with its next slot, and those of a resting topic at the end of its pause. */
  async nextDueMs(): Promise<number> {
    const { closed, dueMs } = this.limited.waits();
    const { rests, backedUp } = this.courier.queue;
    const resting = backedUp.filter((topic) => rests.leftMs(topic) > 0);
    const waiting = new Set([...closed, ...resting]);
    const open = this.settings.topics()?.filter((topic) => !waiting.has(topic)) ?? null;
    return Math.min(dueMs, ...resting.map((topic) => rests.leftMs(topic)), await this.stores.nextDueMs(open));
  }

  /** Admits no more, and lets the calls in flight end within `drainMs`. The partitions stay held. */
  async close(drainMs: number): Promise<void> {
    this.#change.resolve();
    // A failure to give the slots back must not keep the relay from giving its partitions up.
    await this.limited.close(this.courier.close(drainMs)).catch((error: unknown) => {
      this.settings.failures.error('close', error);
    });
    this.slots.close();
    await this.#crashes.notes.close();
  }

  async #refill(topic: string, signal: AbortSignal): Promise<number> {
    const { queue, isOpen } = this.courier;
    const isPaused = this.pauses.isRelayPaused || this.pauses.topics.has(topic);
    if (isPaused) queue.endRead(topic, { hasMore: false });
    const limit = isOpen && !isPaused ? queue.askForRoom(topic) : 0;
    if (limit === 0) return 0;
    const holds = this.#pages.turnAfter(this.#lastPartitionOf.get(topic) ?? -1, this.#pages.holdsOf(topic));
    await this.#crashes.prepare();
    const read = await this.#pages.read({ limit, topic, withoutTopics: [] }, holds);
    const page = await markReplaced(this.stores.dedupe, read);
    signal.throwIfAborted();
    this.#rowsRead += page.length;
    this.#lastPartitionOf.set(topic, page.at(-1)?.partition ?? -1);
    this.#crashes.fetched(page, []);
    this.courier.accept(this.#admit(page, holds));
    queue.endRead(topic, { hasMore: page.length === limit });
    return page.length;
  }

  /** Reads from the held partitions in turn. Topics with limits are read by `LimitedTopics`. */
  async #read(request: NextPage, signal: AbortSignal): Promise<{ page: Fetched<T>[]; holds: Hold[] }> {
    await this.leftovers.clear(this.leases.usable());
    const closed = [...this.limited.topics, ...this.pauses.topics];
    const withoutTopics = [...new Set([...request.withoutTopics, ...closed])];
    const holds = this.#pages.turnAfter(this.#lastPartition, await this.#worthReading(withoutTopics));
    await this.#crashes.prepare();
    const read = await this.#pages.read(
      { limit: request.limit, withoutTopics, apart: this.#takeTopicsApart() },
      holds,
    );
    const page = await markReplaced(this.stores.dedupe, read);
    // Its turn was given up, so the page may be old.
    signal.throwIfAborted();
    this.#lastPartition = page.at(-1)?.partition ?? this.#lastPartition;
    const isAll = page.length < request.limit && withoutTopics.length === 0;
    this.#crashes.fetched(page, isAll ? holds : []);
    return { page, holds };
  }

  /** The topics that the next page reads apart, so that a long handler does not hold its key in other topics too. */
  #takeTopicsApart(): string[] {
    const { runtime, handlers, publishTimeoutMs } = this.settings;
    if (runtime.monotonic() < this.#readApartAt) return [];
    this.#readApartAt = runtime.monotonic() + APART.everyMs;
    return this.courier
      .slowTopics()
      .filter((topic) => (handlers?.get(topic)?.timeoutMs ?? publishTimeoutMs) > APART.overMs);
  }

  /** The usable partitions. While messages of closed topics may clog them, only those that have other messages. */
  async #worthReading(withoutTopics: readonly string[]): Promise<Hold[]> {
    const usable = this.leases.usable();
    const open = this.settings.topics()?.filter((topic) => !withoutTopics.includes(topic));
    const mayBeClogged =
      this.limited.hasMessages || this.pauses.topics.size > 0 || this.courier.queue.backedUp.length > 0;
    if (open === undefined || (open.length > 0 && !mayBeClogged)) return usable;
    return [...new Set([...(await this.#pages.find(open, usable)).values()].flat())];
  }

  /** Counts the messages that are still ours as in flight, and groups them into calls. */
  #admit(page: readonly Fetched<T>[], holds: readonly Hold[]): (readonly Fetched<T>[])[] {
    if (this.courier.isClosing || this.pauses.isRelayPaused) return [];
    const { shape, failures } = this.settings;
    const calls = this.inFlight.admit(this.leases.adopt(page, holds));
    if (shape.callOf === 'key') for (const call of calls) reportRepeatedId(call, failures.report);
    return calls;
  }

  /** Writes verdicts down: a message is deleted, waits for another attempt, or becomes a dead letter. */
  async #settle(judged: readonly Judged<T>[]): Promise<Settlement<T>> {
    this.#hasLeftSome ||= judged.some(({ verdict }) => verdict.do !== 'ack');
    this.#listener.onJudged(judged);
    this.leftovers.onJudged(judged);
    const settlement = await this.leases.settle(judged);
    // A message without its row is delivered, so the row stays unless the message has certainly left.
    if (settlement.fenced + settlement.refused.length > 0) return settlement;
    const gone = judged.filter(({ verdict }) => verdict.do === 'ack');
    await forgetDedupeKeys(
      this.stores.dedupe,
      gone.map(({ fetched }) => fetched),
    ).catch((error: unknown) => {
      this.settings.failures.error('settle', error);
    });
    return settlement;
  }
}
