/**
 * Transactions around the user's code leave one connection of their pool free. That code often reads through the pool, beside
 * its transaction. If such transactions held every connection, each would wait for the others until its deadline.
 *
 * The code may also begin another such transaction, as when a step calls a participant. That one is nested: it goes ahead of the
 * outer ones. If every transaction with a place waits for a nested one, the first of those takes the pool's last connection. If they
 * then all wait still, the pool is jammed, and the latest waiter fails.
 *
 * Transactions may name their user, such as a topic. One user leaves a place for the others, unless there are only one or two.
 *
 * A direct call, such as `atomic`, must not wait behind a backlog of handlers. Such calls go first until they have half of the places.
 * A direct call takes the last connection if the other transactions have stalled.
 *
 * The connections that Quorate keeps for good do not count towards the pool's size. Each begins by waiting for a place, ahead of
 * all transactions, so that it is not the free one. For those of the application, see `pool-admission.ts`.
 *
 * Every place is a connection that the user's pool has given out. A spare connection may have other privileges.
 *
 * The jam is declared after three seconds, with `POOL_JAMMED`. A direct call takes the last connection when
 * no handler has ended for two seconds, and a second one only when no transaction at all has. For `atomic`,
 * that time is at most a fifth of its `timeoutMs`. Inside a handler, `updateWithVersion` waits only 100 ms,
 * and `atomic` does not wait. Code that then reads through the pool can still jam it. Health is `degraded`
 * from a failed wait until a transaction ends.
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import {
  abortable,
  DeadlineError,
  type Deferred,
  deferred,
  type Runtime,
  type Timer,
} from '@quorate/runtime';
import { processWide } from '@quorate/runtime/internal';
import type { Dialect, SqlDatabase } from '../contract.js';
import { SqlError } from '../errors.js';
import { LEAST_SIZE, PoolAdmission, STALL_MS, type Wait } from './pool-admission.js';
import { type Session, type SessionSource, withRelease } from './session.js';

/** A symbol, because the options of a transaction or session pass through the wrappers that users write around a database. */
const RUNS_USER_CODE = Symbol.for('@quorate/sql#runsUserCode');

/** The options for a transaction or session around the user's code. */
export function aroundUserCode<Options extends object>(options: Options, user?: string): Options {
  return { ...options, [RUNS_USER_CODE]: { user } };
}

/** The user of direct calls. No topic has this name. */
const DIRECT = '\0direct';

/** The user of a connection that is about to be kept for good. */
const KEEPER = '\0keeper';

/** The value under {@link RUNS_USER_CODE} or {@link KEPT}. */
interface Terms {
  readonly user?: string | undefined;
  /** For a direct call or a keeper: the other transactions count as stalled after this long. */
  readonly stallMs?: number;
}

/** {@link aroundUserCode} for a call that the application makes itself, and waits for. Most of `timeoutMs` is left for its work. */
export function aroundDirectCall<Options extends object>(options: Options, timeoutMs = Infinity): Options {
  const terms: Terms = { user: DIRECT, stallMs: stallWithin(timeoutMs) };
  return { ...options, [RUNS_USER_CODE]: terms };
}

function stallWithin(timeoutMs: number): number {
  return Math.min(STALL_MS, timeoutMs / 5);
}

/** Whether the options come from {@link aroundUserCode}. */
export function runsUserCode(options: object): boolean {
  return RUNS_USER_CODE in options;
}

const KEPT = Symbol.for('@quorate/sql#keptForGood');

/**
 * The options for a session or transaction of ours that keeps its connection for as long as its part runs. With `timeoutMs`, it takes
 * the last connection as a direct call does, since the other transactions may be waiting for that part.
 */
export function keptForGood<const Options extends object>(options: Options, timeoutMs?: number): Options {
  const terms: Terms = timeoutMs === undefined ? {} : { stallMs: stallWithin(timeoutMs) };
  return { ...options, [KEPT]: terms };
}

/** Marks a session that only measures the wait for a connection. */
const MEASURES_WAIT = Symbol.for('@quorate/sql#measuresWait');

/** A jam fails after this long. Work that began a call without awaiting it has the time to end. */
const JAM_MS = 3_000;

/** A nested direct call takes the last connection this soon, because its caller holds one while it waits. */
const NESTED_STALL_MS = 100;

/** A transaction around the user's code. It is open while it has a connection and its work runs. */
interface Enclosing {
  readonly places: Places;
  isOpen: boolean;
}

interface Waiter {
  readonly admitted: Deferred<void>;
  /** The transactions on the same pool inside whose work it began. */
  readonly within: readonly Enclosing[];
  /** Other calls only wait until the pool has a connection that is no place. */
  readonly needsPlace: boolean;
  readonly user: string | undefined;
  readonly stallMs: number;
  hasPlace: boolean;
}

const enclosing = /* @__PURE__ */ processWide(
  'sql#enclosingWork',
  () => new AsyncLocalStorage<Enclosing[]>(),
);

function openEnclosing(): Enclosing[] {
  return enclosing.getStore()?.filter(({ isOpen }) => isOpen) ?? [];
}

/** Whether the running code is inside the work of a transaction around the user's code. */
export function isInsideWork(): boolean {
  return openEnclosing().length > 0;
}

/** The open transactions around the running code, for {@link runInside}. */
export function enclosingWork(): readonly object[] {
  return openEnclosing();
}

/** Runs the user's code inside transactions that were opened elsewhere, so that those which it begins are nested. */
export function runInside<T>(transactions: readonly object[], work: () => T): T {
  return enclosing.run([...new Set([...openEnclosing(), ...(transactions as Enclosing[])])], work);
}

/** The places of one pool. */
class Places {
  readonly #poolSize: () => number | undefined;
  readonly #runtime: Runtime;
  /** Each in the order of arrival. */
  readonly #outer = new Set<Waiter>();
  readonly #nested = new Set<Waiter>();
  readonly #keepers = new Set<Waiter>();
  /** The number of places that each named user has. */
  readonly #takenBy = new Map<string | undefined, number>();
  /** The direct calls among the waiters. */
  readonly #direct = new Set<Waiter>();
  #taken = 0;
  #jam: Timer | undefined;
  /** The monotonic time at which a transaction that is no direct call last took or left a place. */
  #movedMs = 0;
  /** The same for all transactions. */
  #anyMovedMs = 0;
  #stall: Timer | undefined;

  constructor(poolSize: () => number | undefined, runtime: Runtime) {
    this.#poolSize = poolSize;
    this.#runtime = runtime;
  }

  /** Whether a nested transaction has the connection that is otherwise left free. */
  get hasLentLast(): boolean {
    return this.#taken >= LEAST_SIZE && this.#taken >= this.#size();
  }

  /** Waits for its turn, and returns the function that ends it. */
  async enter(
    needsPlace: boolean,
    signal: AbortSignal | undefined,
    user?: string,
    stallMs = STALL_MS,
  ): Promise<() => void> {
    const within = openEnclosing().filter(({ places }) => places === this);
    const waiter: Waiter = { admitted: deferred(), within, needsPlace, user, stallMs, hasPlace: false };
    const queue = this.#queueOf(waiter);
    const leave = (): void => {
      queue.delete(waiter);
      this.#direct.delete(waiter);
      if (waiter.hasPlace) this.#count(waiter, -1);
      waiter.hasPlace = false;
      this.#admit();
    };
    if (!needsPlace && within.length === 0) return leave;
    queue.add(waiter);
    if (user === DIRECT) this.#direct.add(waiter);
    this.#admit();
    try {
      if (queue.has(waiter)) await abortable(waiter.admitted.promise, signal);
      return leave;
    } catch (error) {
      leave();
      if (!(error instanceof DeadlineError)) throw error;
      throw new DeadlineError(error.timeoutMs, 'waiting for a connection', this.#advice());
    }
  }

  /** Admits waiters after the pool's size has grown. */
  resized(): void {
    this.#admit();
  }

  #queueOf({ user, within }: Waiter): Set<Waiter> {
    if (user === KEEPER) return this.#keepers;
    return within.length > 0 ? this.#nested : this.#outer;
  }

  #size(): number {
    return limitOf(this.#poolSize() ?? 0);
  }

  #admit(): void {
    const size = this.#size();
    const usual = size < LEAST_SIZE ? size : size - 1;
    for (const waiter of this.#nested) if (!waiter.needsPlace && this.#taken < size) this.#give(waiter);
    for (const waiter of this.#keepers) if (this.#taken < usual) this.#give(waiter);
    for (const waiter of this.#nested) {
      if (this.#taken >= size || (this.#taken >= usual && !this.#allWait())) break;
      this.#give(waiter);
    }
    // While a usual place is free, no nested call waits.
    for (const waiter of this.#direct) {
      if (this.#taken >= usual || (this.#takenBy.get(DIRECT) ?? 0) >= usual / 2) break;
      this.#give(waiter);
    }
    for (const waiter of this.#outer) {
      if (this.#taken >= usual) break;
      if (usual < LEAST_SIZE || waiter.user === DIRECT || (this.#takenBy.get(waiter.user) ?? 0) < usual - 1)
        this.#give(waiter);
    }
    this.#lendLast(usual, size);
    this.#watchJam(this.#taken >= size && this.#allWait());
  }

  /** Gives the last connection to a direct call or a keeper, now or once the others have stalled. The usual places must be given out first. */
  #lendLast(usual: number, size: number): void {
    this.#stall?.cancel();
    this.#stall = undefined;
    if (this.#taken >= size || this.#taken < usual) return;
    const nested = [...this.#nested].find(({ user }) => user === DIRECT);
    let [first] = nested === undefined ? this.#direct : [nested];
    const isBesideOthers = (this.#takenBy.get(DIRECT) ?? 0) > 0;
    // The other direct calls may be branches of its own transaction, which wait for it.
    const dueMs = (waiter: Waiter): number =>
      isBesideOthers
        ? this.#anyMovedMs + waiter.stallMs
        : this.#movedMs + (waiter === nested ? NESTED_STALL_MS : waiter.stallMs);
    for (const keeper of this.#keepers) if (dueMs(keeper) < (first ? dueMs(first) : Infinity)) first = keeper;
    if (first === undefined) return;
    const leftMs = dueMs(first) - this.#runtime.monotonic();
    if (leftMs > 0) this.#stall = this.#runtime.setTimer(leftMs, () => this.#admit());
    else this.#give(first);
  }

  /** Whether the work of every transaction with a place has a call that waits here. */
  #allWait(): boolean {
    const waiting = [...this.#nested].flatMap(({ within }) => within.filter(({ isOpen }) => isOpen));
    return new Set(waiting).size >= this.#taken;
  }

  #give(waiter: Waiter): void {
    this.#queueOf(waiter).delete(waiter);
    this.#direct.delete(waiter);
    waiter.hasPlace = waiter.needsPlace;
    if (waiter.hasPlace) this.#count(waiter, 1);
    waiter.admitted.resolve();
  }

  #count({ user }: Waiter, change: number): void {
    this.#taken += change;
    // Each migration of a set is a keeper, and must not wait for the same stall once more.
    if (user === KEEPER) return;
    this.#anyMovedMs = this.#runtime.monotonic();
    if (user !== DIRECT) this.#movedMs = this.#anyMovedMs;
    if (user !== undefined) this.#takenBy.set(user, (this.#takenBy.get(user) ?? 0) + change);
  }

  #watchJam(isJammed: boolean): void {
    if (!isJammed) {
      this.#jam?.cancel();
      this.#jam = undefined;
      return;
    }
    this.#jam ??= this.#runtime.setTimer(JAM_MS, () => {
      this.#jam = undefined;
      const message = `every open transaction waits for a further connection: ${this.#advice()}`;
      if (this.#allWait()) [...this.#nested].at(-1)?.admitted.reject(new SqlError('POOL_JAMMED', message));
    });
  }

  #advice(): string {
    return (
      `the pool has a size of ${String(this.#size())}, and the transactions of handlers, steps and requests hold ` +
      `${String(this.#taken)} of its connections; enlarge the pool, or run fewer of them at a time`
    );
  }
}

function limitOf(size: number): number {
  return size > 0 ? size : Infinity;
}

/** The state of a pool beside its places. Other copies of this package find both by their names in `processWide`. */
interface PoolState {
  /** The connections that Quorate keeps for good, without those of listeners. */
  kept: number;
  readonly admission: PoolAdmission;
}

const statesOfPools = /* @__PURE__ */ processWide('sql#poolStates', () => new WeakMap<object, PoolState>());
const placesOfPools = /* @__PURE__ */ processWide('sql#poolPlaces', () => new WeakMap<object, Places>());

/** A pool's report on the transactions around the user's code. */
export type PoolWatch = Pick<PoolAdmission, 'health' | 'quietMs' | 'timedOut'>;

/** The ways in which one database gets connections of its pool. All databases on one pool count together. */
export class PoolShare {
  /** For calls that are not around the user's code. They take no place, but one that such code makes can be part of a jam. */
  readonly plain: SessionSource;
  readonly #source: SessionSource;
  readonly #places: Places | undefined;
  readonly #state: PoolState | undefined;

  constructor(source: SessionSource, runtime: Runtime) {
    const { dialect, pool } = source;
    this.#source = this.plain = source;
    if (pool === undefined) return;
    const size = (): number => limitOf((pool.size() ?? 0) - state.kept);
    const state: PoolState = statesOfPools.get(pool.client) ?? {
      kept: 0,
      admission: new PoolAdmission(source, size, runtime),
    };
    statesOfPools.set(pool.client, state);
    this.#state = state;
    const places = placesOfPools.get(pool.client) ?? new Places(size, runtime);
    placesOfPools.set(pool.client, places);
    this.#places = places;
    this.plain = {
      dialect,
      acquire: (signal) =>
        places.hasLentLast
          ? places.enter(false, signal).then(() => source.acquire(signal))
          : source.acquire(signal),
    };
  }

  /** Undefined without a pool, and if an earlier release in this process has made its state. */
  get watch(): PoolWatch | undefined {
    const admission = this.#state?.admission;
    return admission !== undefined && 'quietMs' in admission ? admission : undefined;
  }

  /** Whether even a single statement must go through {@link plain}. */
  get hasLentLast(): boolean {
    return this.#places?.hasLentLast === true;
  }

  /** {@link plain}, which counts the connection if the options come from {@link keptForGood}. */
  plainFor(options: object): SessionSource {
    const [source, places, state] = [this.#source, this.#places, this.#state];
    const terms = (options as { readonly [KEPT]?: Terms })[KEPT];
    if (places === undefined || state === undefined || terms === undefined) return this.plain;
    const acquire = async (signal: AbortSignal | undefined): Promise<Session> => {
      const leave = await places.enter(true, signal, KEEPER, terms.stallMs ?? Infinity);
      try {
        const session = await source.acquire(signal);
        state.kept++;
        const release = (broken?: Error): void => {
          state.kept--;
          session.release(broken);
          (places as Partial<Places>).resized?.();
        };
        return withRelease(session, release);
      } finally {
        leave();
      }
    };
    return { dialect: source.dialect, acquire };
  }

  /** The source and the work of one transaction or session around the user's code. Those that `work` begins are nested. */
  around<Tx, T>(work: (tx: Tx) => Promise<T>, options: object = {}): [SessionSource, (tx: Tx) => Promise<T>] {
    const [source, places, admission] = [this.#source, this.#places, this.#state?.admission];
    if (places === undefined || admission === undefined) return [source, work];
    const { user, stallMs } = (options as { readonly [RUNS_USER_CODE]?: Terms })[RUNS_USER_CODE] ?? {};
    let latest: Enclosing | undefined;
    const [{ watch }, wait] = [this, {} as Wait];
    const noteTimeout = (error: unknown): never => {
      if (error instanceof DeadlineError) watch?.timedOut(error);
      throw error;
    };
    const acquire = async (signal: AbortSignal | undefined): Promise<Session> => {
      wait.endedMs = undefined;
      const leave = await places.enter(true, signal, user, stallMs).catch(noteTimeout);
      try {
        const isProbe = MEASURES_WAIT in options;
        const isNested = openEnclosing().some((outer) => outer.places === places);
        const session = await (isProbe
          ? admission.waitBehind(signal).then(() => source.acquire(signal))
          : admission.connect(source, isNested || places.hasLentLast, signal, wait));
        const release = (broken?: Error): void => {
          if (latest !== undefined) latest.isOpen = false;
          session.release(broken);
          if (!isProbe) admission.end();
          leave();
        };
        return withRelease(session, release);
      } catch (error) {
        leave();
        return noteTimeout(error);
      }
    };
    const enclosed = async (tx: Tx): Promise<T> => {
      const own: Enclosing = { places, isOpen: true };
      latest = own;
      try {
        return await enclosing.run([...openEnclosing(), own], work, tx);
      } finally {
        own.isOpen = false;
      }
    };
    return [{ dialect: source.dialect, acquire, quietMs: () => watch?.quietMs(wait) ?? Infinity }, enclosed];
  }
}

/** Waits for a connection as long as a transaction around the user's code would, and gives it back. */
export async function joinPoolQueue(db: SqlDatabase<Dialect>, signal: AbortSignal): Promise<void> {
  await db.session(() => Promise.resolve(), aroundUserCode({ signal, [MEASURES_WAIT]: true }));
}
