/**
 * Concurrency and rate limits that hold over all processes on a database; see `bucket.ts` for the rules.
 *
 * All that a process has to tell the database travels in exchanges, one at a time: requests for slots, starts, slots that are
 * free again, and renewals. An exchange is one transaction. It writes how many slots the process holds, not by how many that
 * has changed, so it may be repeated after any failure.
 *
 * A busy process needs few exchanges, because it passes the slots of concurrency limits on: see `spare-slots.ts`.
 */
import { type ErrorReporter, type Health, randomId, type Runtime } from '@quorate/runtime';
import { Lease, type Loop, renewalSchedule, SerialQueue, startLoop } from '@quorate/runtime/internal';
import { type Bucket, BucketVisit, takeAll } from './bucket.js';
import type { LimitStore, LockedBuckets } from './limit-store.js';
import { Permit } from './permit.js';
import { SpareSlots, type Terms } from './spare-slots.js';

/** Options of a {@link Limiter}. */
export interface LimiterOptions {
  readonly store: LimitStore;
  readonly runtime: Runtime;
  /** The time for which the slots of a process that has vanished stay taken. */
  readonly leaseMs: number;
  readonly report: ErrorReporter;
  /** Called when this process has freed a slot of a bucket. */
  readonly onFree?: (bucket: Bucket) => void;
}

/** The answer to a request that has to wait. */
export interface Refusal {
  /** The bucket with the longest wait. */
  readonly bucket: Bucket;
  /** When to ask again, unless `onFree` names the bucket before. */
  readonly waitMs: number;
}

/** Changes that the database does not know yet. */
interface Change {
  readonly bucket: Bucket;
  /** The monotonic times of starts. */
  readonly starts: number[];
}

/** Changes wait this long for an exchange that happens anyway. */
const GATHER_MS = 20;
/** A process that passes slots on visits their row this often. */
const REVISIT_MS = 250;
/** On a slow line, spares and their terms last longer by the time of two exchanges, up to this. */
const MAX_SLACK_MS = 1_000;
const PRUNE_EVERY_MS = 60_000;
/** A process gives up its place among the waiters of this many buckets, in one transaction. Other places expire. */
const MAX_PLACES = 256;

/** Grants permits. It costs nothing until the first request. */
export class Limiter {
  readonly #options: LimiterOptions;
  readonly #owner: string;
  readonly #permits = new Map<Permit, { lease: Lease; renewedAt: number }>();
  /** The expired permits whose slots the next exchange asks for again. */
  readonly #expired: Permit[] = [];
  readonly #spares = new SpareSlots();
  /** The buckets of which a slot was passed on since their last visit. */
  readonly #passed = new Set<string>();
  /** For each bucket that lists this process as a waiter, the monotonic time at which that entry expires. The latest visit is last. */
  readonly #places = new Map<string, number>();
  /** The buckets of the exchange in flight. */
  #visiting: ReadonlyMap<string, Change> | undefined;
  #changes = new Map<string, Change>();
  readonly #exchanges = new SerialQueue();
  #loop: Loop | undefined;
  #pruneAt = 0;
  /** Never rejects. */
  #pruning: Promise<void> | undefined;
  #isClosed = false;

  constructor(options: LimiterOptions) {
    this.#options = options;
    this.#owner = randomId(options.runtime).slice(0, 16);
  }

  /** Asks for a permit for each list of buckets, in order. Does not wait for slots. */
  take(requests: readonly (readonly Bucket[])[]): Promise<(Permit | Refusal)[]> {
    if (!this.#isClosed) this.#loop ??= this.#startLoop();
    const answers = this.#answerFromSpares(requests);
    return answers ? Promise.resolve(answers) : this.#exchanges.run(() => this.#exchange(requests));
  }

  /** Makes a permit of slots whose work has just returned, if each bucket has one that may be passed on. It sends no statement. */
  passOn(buckets: readonly Bucket[]): Permit | undefined {
    const [answer] = this.#answerFromSpares([buckets]) ?? [];
    return answer instanceof Permit ? answer : undefined;
  }

  /** Gives the spares back, tells the database what has changed, and renews the permits that are due. */
  async flush(): Promise<void> {
    for (const bucket of this.#spares.remove(Infinity)) changeOf(this.#changes, bucket);
    await this.#exchanges.run(() => this.#exchange([]));
  }

  /** Undefined before the first request. */
  health(): Health | undefined {
    return this.#loop?.health();
  }

  /** Ends the renewals, and stops waiting for slots. The slots of work that still runs are free when their leases end. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#loop?.stop(Infinity);
    await Promise.all([this.flush(), this.#pruning]);
    await this.stopWaiting();
  }

  /** Leaves the lines of waiters. Its permits stay valid. Never rejects: if this fails, the places expire by themselves. */
  async stopWaiting(): Promise<void> {
    await this.#exchanges.run(() => this.#giveUpPlaces()).catch(() => undefined);
  }

  /** Slots are kept for a waiter. Short-lived processes would each be refused because of those before, and then hold up the next. */
  async #giveUpPlaces(): Promise<void> {
    const { store, runtime } = this.#options;
    const clock = (): number => runtime.monotonic();
    const ids = [...this.#places].filter(([, until]) => until > clock()).map(([id]) => id);
    this.#places.clear();
    if (ids.length === 0) return;
    await store.change(ids, clock, ({ states }) => {
      for (const [id, state] of states)
        states.set(id, { ...state, waiters: state.waiters.filter(({ owner }) => owner !== this.#owner) });
    });
  }

  #notePlace(id: string, placeMs: number): void {
    this.#places.delete(id);
    if (placeMs > 0) this.#places.set(id, this.#options.runtime.monotonic() + placeMs);
    const [oldest] = this.#places.keys();
    if (oldest !== undefined && this.#places.size > MAX_PLACES) this.#places.delete(oldest);
  }

  #startLoop(): Loop {
    const { runtime, leaseMs, report } = this.#options;
    return startLoop({
      ...renewalSchedule(leaseMs),
      runtime,
      report,
      what: 'renewing the slots of limits',
      keepAlive: false,
      turn: async () => {
        await this.#exchanges.run(() => this.#exchange([]));
        const spareMs = Math.max(GATHER_MS, this.#spares.nextAt() - runtime.monotonic());
        return Math.min(spareMs, this.#permits.size > 0 ? leaseMs / 6 : Infinity);
      },
    });
  }

  /** Answers all requests without the database, or none: each must find spares, or a bucket that is known to be full. */
  #answerFromSpares(requests: readonly (readonly Bucket[])[]): (Permit | Refusal)[] | undefined {
    const { runtime, leaseMs } = this.#options;
    const now = runtime.monotonic();
    const promised = new Map<string, number>();
    const refusals: (Refusal | undefined)[] = [];
    let held: ReadonlyMap<string, number> | undefined;
    for (const buckets of requests) {
      let longest: Refusal | undefined;
      for (const bucket of buckets) {
        const terms = this.#spares.termsOf(bucket, now);
        if (terms === undefined) return undefined;
        if (this.#spares.count(bucket.id) > (promised.get(bucket.id) ?? 0)) continue;
        held ??= this.#countHeld();
        const waitMs = Math.min(leaseMs, Math.ceil(terms.fullUntil - now));
        if (waitMs <= 0 || held.get(bucket.id) !== terms.held) return undefined;
        if (waitMs > (longest?.waitMs ?? 0)) longest = { bucket, waitMs };
      }
      refusals.push(longest);
      if (longest === undefined) for (const { id } of buckets) promised.set(id, (promised.get(id) ?? 0) + 1);
    }
    return requests.map((buckets, index) => refusals[index] ?? this.#grantSpares(buckets, now));
  }

  #grantSpares(buckets: readonly Bucket[], now: number): Permit {
    let leasedAt = now;
    for (const bucket of buckets) {
      const { sentAt = -Infinity, revisitAt = now } = this.#spares.termsOf(bucket, now) ?? {};
      leasedAt = Math.min(leasedAt, sentAt);
      this.#spares.take(bucket.id);
      this.#passed.add(bucket.id);
      if (now >= revisitAt && this.#visiting?.has(bucket.id) !== true) this.#note(bucket);
    }
    return this.#grant(buckets, leasedAt);
  }

  /** Keeps a slot whose work has returned as a spare, if it may be passed on. Otherwise it is free. */
  #keep(bucket: Bucket): void {
    const now = this.#options.runtime.monotonic();
    const terms = this.#isClosed ? undefined : this.#spares.termsOf(bucket, now);
    if (terms === undefined) this.#note(bucket);
    else {
      this.#spares.add(bucket, now + terms.keepMs);
      this.#loop?.wake(terms.keepMs);
    }
  }

  #termsAfter(visit: BucketVisit, sentAt: number): Terms | undefined {
    const { runtime, leaseMs } = this.#options;
    const [now, passMs] = [runtime.monotonic(), visit.passMs()];
    if (passMs === 0) return undefined;
    const slackMs = Math.min(MAX_SLACK_MS, 2 * (now - sentAt));
    return {
      limit: visit.limit,
      held: visit.held,
      sentAt,
      // No work begins under a lease whose renewal is due.
      passUntil: Math.min(now + passMs + slackMs, sentAt + leaseMs / 4),
      revisitAt: now + REVISIT_MS,
      fullUntil: now + visit.waitMs(),
      keepMs: Math.max(GATHER_MS, slackMs),
    };
  }

  async #exchange(requests: readonly (readonly Bucket[])[]): Promise<(Permit | Refusal)[]> {
    const { store, runtime, leaseMs } = this.#options;
    const sentAt = runtime.monotonic();
    const due = [...this.#permits].filter(([, { renewedAt }]) => renewedAt <= sentAt - leaseMs / 4);
    const expired = this.#expired.splice(0);
    const changes = this.#changes;
    this.#changes = new Map();
    const kept = [...due.map(([permit]) => permit), ...expired];
    // The requests compete for the spares of their buckets by the rules of the row. A process that turns to other work keeps no key.
    const asked = new Set(requests.flat().map(({ id }) => id));
    const unused = this.#spares.remove(sentAt, ({ id, isKeyed }) =>
      isKeyed ? asked.size > 0 : asked.has(id),
    );
    for (const bucket of [...requests.flat(), ...kept.flatMap((permit) => permit.buckets), ...unused])
      changeOf(changes, bucket);
    if (changes.size === 0) return [];
    // Counted together with the changes: a slot of a rate limit is either held or among the starts.
    const held = this.#countHeld();
    let refusals: (Refusal | undefined)[];
    let regained: Permit[] = [];
    let visits = new Map<string, BucketVisit>();
    this.#visiting = changes;
    try {
      const clock = (): number => runtime.monotonic();
      refusals = await store.change([...changes.keys()], clock, (locked) => {
        visits = this.#visit(locked, changes, held);
        const answers = this.#decide(locked, visits, requests);
        regained = withinLimits(expired, locked);
        return answers;
      });
    } catch (error) {
      // It may have been committed. The next exchange takes back what it granted; starts that count twice do no harm.
      for (const { bucket, starts } of changes.values()) this.#note(bucket).starts.push(...starts);
      for (const id of changes.keys()) this.#spares.setTerms(id, undefined);
      throw error;
    } finally {
      this.#visiting = undefined;
    }
    for (const [id, visit] of visits) {
      this.#spares.setTerms(id, this.#termsAfter(visit, sentAt));
      this.#passed.delete(id);
      this.#notePlace(id, visit.placeMs());
    }
    for (const [, entry] of due) {
      // After a pause, this may come before the timer of an expired lease, whose slots another process may have.
      if (entry.lease.isHeld()) entry.lease.renewed(sentAt);
      entry.renewedAt = sentAt;
    }
    for (const permit of regained) {
      const entry = this.#permits.get(permit);
      if (entry !== undefined) Object.assign(entry, { lease: this.#leaseFrom(sentAt), renewedAt: sentAt });
    }
    if (!this.#isClosed && sentAt >= this.#pruneAt) this.#pruning = this.#prune();
    return requests.map((buckets, index) => refusals[index] ?? this.#grant(buckets, sentAt));
  }

  #visit(
    { states, now, askedAt }: LockedBuckets,
    changes: ReadonlyMap<string, Change>,
    held: ReadonlyMap<string, number>,
  ): Map<string, BucketVisit> {
    const { leaseMs } = this.#options;
    const visitor = { owner: this.#owner, now, leaseMs: Math.ceil(leaseMs) };
    const visits = new Map<string, BucketVisit>();
    for (const [id, { bucket, starts }] of changes) {
      const stored = states.get(id) ?? { holders: [], starts: [], waiters: [] };
      const visit = new BucketVisit(bucket, stored, visitor, held.get(id) ?? 0);
      for (const startedAt of starts) visit.started(askedAt - startedAt);
      if (this.#passed.has(id)) visit.passed();
      visits.set(id, visit);
    }
    return visits;
  }

  #decide(
    { states }: LockedBuckets,
    visits: ReadonlyMap<string, BucketVisit>,
    requests: readonly (readonly Bucket[])[],
  ): (Refusal | undefined)[] {
    const { leaseMs } = this.#options;
    const refusals = requests.map((buckets) => {
      const { at, waitMs } = takeAll(buckets.flatMap(({ id }) => visits.get(id) ?? []));
      const bucket = buckets[at];
      if (waitMs === 0 || bucket === undefined) return undefined;
      return { bucket, waitMs: waitMs === Infinity ? leaseMs : waitMs };
    });
    for (const [id, visit] of visits) states.set(id, visit.finish());
    return refusals;
  }

  #countHeld(): Map<string, number> {
    const held = this.#spares.counts();
    for (const permit of this.#permits.keys())
      for (const { id } of permit.buckets) held.set(id, (held.get(id) ?? 0) + 1);
    return held;
  }

  #grant(buckets: readonly Bucket[], sentAtMs: number): Permit {
    const { runtime, leaseMs, onFree, report } = this.#options;
    const entry = { lease: this.#leaseFrom(sentAtMs), renewedAt: sentAtMs };
    const permit: Permit = new Permit(buckets, {
      lease: () => entry.lease,
      regain: () => {
        this.#expired.push(permit);
        return this.flush().catch((error: unknown) => {
          report(error, 'asking again for the slots of limits failed');
        });
      },
      started: (some) => {
        for (const bucket of some) this.#note(bucket).starts.push(runtime.monotonic());
        if (permit.buckets.length === 0) this.#permits.delete(permit);
      },
      returned: (some) => {
        this.#permits.delete(permit);
        for (const bucket of some) this.#keep(bucket);
        for (const bucket of some) onFree?.(bucket);
      },
      freed: (some) => {
        this.#permits.delete(permit);
        for (const bucket of some) this.#note(bucket);
        for (const bucket of some) onFree?.(bucket);
      },
    });
    this.#permits.set(permit, entry);
    this.#loop?.wake(leaseMs / 6);
    return permit;
  }

  #leaseFrom(sentAtMs: number): Lease {
    const { runtime, leaseMs } = this.#options;
    return new Lease({ runtime, what: 'the slot of a limit', leaseMs, sentAtMs });
  }

  #note(bucket: Bucket): Change {
    this.#loop?.wake(GATHER_MS);
    return changeOf(this.#changes, bucket);
  }

  async #prune(): Promise<void> {
    const { store, runtime, report } = this.#options;
    this.#pruneAt = Infinity;
    const hasMore = await store.prune().catch((error: unknown) => {
      report(error, 'deleting the rows of unused limits failed');
      return false;
    });
    this.#pruneAt = hasMore ? 0 : runtime.monotonic() + PRUNE_EVERY_MS;
  }
}

/** The expired permits that may stay. The states count all of them, so as many give way as a bucket is over its limit. */
function withinLimits(expired: readonly Permit[], { states }: LockedBuckets): Permit[] {
  const givenUp = new Map<string, number>();
  const used = (id: string): number =>
    (states.get(id)?.holders ?? []).reduce((sum, { count }) => sum + count, 0) - (givenUp.get(id) ?? 0);
  return expired.filter(({ buckets }) => {
    const fits = buckets.every(({ id, limit }) => used(id) <= limit);
    if (!fits) for (const { id } of buckets) givenUp.set(id, (givenUp.get(id) ?? 0) + 1);
    return fits;
  });
}

function changeOf(changes: Map<string, Change>, bucket: Bucket): Change {
  const change = changes.get(bucket.id) ?? { bucket, starts: [] };
  changes.set(bucket.id, change);
  return change;
}
