/**
 * Transactions around the user's code leave one connection of their pool free. That code often reads through the pool, beside
 * its transaction. If such transactions held every connection, each would wait for the others until its deadline.
 *
 * The code may also begin another such transaction, as when a step calls a participant. That one is nested: it goes ahead of the
 * outer ones. If every transaction with a place waits for a nested one, the first of those takes the pool's last connection.
 *
 * A call through a server does not show as nested. So while all places are taken and none has become free for a while, the waiters
 * pass through one extra place. It is on a spare connection, where the driver has one.
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import { abortable, deferred, type Runtime, type Timer } from '@quorate/runtime';
import { processWide } from '@quorate/runtime/internal';
import type { Dialect, SqlDatabase } from './contract.js';
import type { Session, SessionSource } from './session.js';

/** A member of the options of a transaction or session, so that it passes the wrappers of a database. */
export const RUNS_USER_CODE = Symbol.for('@quorate/sql#runsUserCode');

/** A smaller pool is not shared out: one such transaction inside another would never begin. */
const LEAST_SIZE = 3;

/** The wait until the extra place opens. Without a spare connection it is the pool's last one, which is lent only reluctantly. */
const STALL_MS = { withSpare: 1_000, without: 5_000 };

interface Turn {
  readonly wake: () => void;
  /** The transactions on the same pool inside whose work it began. An earlier copy of this package leaves them out. */
  readonly within?: readonly Enclosing[];
  place?: 'usual' | 'extra';
}

/** A transaction whose work runs, or has run. */
interface Enclosing {
  readonly pool: object;
  isOpen: boolean;
}

const enclosing = /* @__PURE__ */ processWide(
  'sql#enclosingWork',
  () => new AsyncLocalStorage<Enclosing[]>(),
);

function openEnclosing(): Enclosing[] {
  return enclosing.getStore()?.filter(({ isOpen }) => isOpen) ?? [];
}

/** The places of one pool. */
class Share {
  readonly #size: () => number | undefined;
  readonly #runtime: Runtime;
  readonly #stallMs: number;
  /** In the order of arrival. */
  readonly #waiters = new Set<Turn>();
  /** The waiters that are nested. */
  readonly #nested = new Set<Turn>();
  readonly #taken = { usual: 0, extra: 0 };
  /** Set from the first wait until a usual place becomes free. */
  #stall: { readonly timer: Timer; isLong: boolean } | undefined;

  constructor(source: SessionSource, runtime: Runtime) {
    this.#size = () => source.pool?.size();
    this.#runtime = runtime;
    this.#stallMs = source.openSpare === undefined ? STALL_MS.without : STALL_MS.withSpare;
  }

  join(turn: Turn): void {
    this.#waiters.add(turn);
    if ((turn.within?.length ?? 0) > 0) this.#nested.add(turn);
    this.#admit();
  }

  leave(turn: Turn): void {
    this.#nested.delete(turn);
    if (turn.place === undefined) this.#waiters.delete(turn);
    else this.#taken[turn.place]--;
    if (turn.place === 'usual') {
      this.#stall?.timer.cancel();
      this.#stall = undefined;
    }
    this.#admit();
  }

  #admit(): void {
    const size = this.#size() ?? 0;
    const hasRoom = (): boolean => size < LEAST_SIZE || this.#taken.usual < size - 1;
    for (const turn of this.#nested) {
      if (!hasRoom() && !this.#allWaitForNested()) break;
      this.#give(turn, 'usual');
    }
    for (const turn of this.#waiters) {
      if (hasRoom()) this.#give(turn, 'usual');
      else if (this.#stall?.isLong === true && this.#taken.extra === 0) this.#give(turn, 'extra');
      else break;
    }
    if (this.#waiters.size > 0 && this.#stall === undefined) this.#watchStall();
  }

  #allWaitForNested(): boolean {
    const waiting = [...this.#nested].flatMap(({ within = [] }) => within.filter(({ isOpen }) => isOpen));
    return new Set(waiting).size >= this.#taken.usual + this.#taken.extra;
  }

  #give(turn: Turn, place: 'usual' | 'extra'): void {
    turn.place = place;
    this.#nested.delete(turn);
    this.#waiters.delete(turn);
    this.#taken[place]++;
    turn.wake();
  }

  #watchStall(): void {
    const timer = this.#runtime.setTimer(
      this.#stallMs,
      () => {
        this.#stall = { timer, isLong: true };
        this.#admit();
      },
      { keepAlive: false },
    );
    this.#stall = { timer, isLong: false };
  }
}

const shares = /* @__PURE__ */ processWide('sql#poolShares', () => new WeakMap<object, Share>());

/** The connections of `source` but one. All databases on one pool count together. */
export function leavingOneFree(source: SessionSource, runtime: Runtime): SessionSource {
  const { dialect, pool } = source;
  if (pool === undefined) return source;
  const share = shares.get(pool.client) ?? new Share(source, runtime);
  shares.set(pool.client, share);
  return {
    dialect,
    async acquire(signal) {
      const admitted = deferred();
      const within = openEnclosing().filter((one) => one.pool === pool.client);
      const turn: Turn = { wake: admitted.resolve, within };
      share.join(turn);
      try {
        if (turn.place === undefined) await abortable(admitted.promise, signal);
        const spare = turn.place === 'extra' ? await spareSession(source, signal) : undefined;
        return withCleanUp(spare ?? (await source.acquire(signal)), () => share.leave(turn));
      } catch (error) {
        share.leave(turn);
        throw error;
      }
    },
  };
}

/** The work of a transaction on `source`. While it runs, the transactions that it begins on the same pool are nested. */
export function asEnclosing<Tx, T>(
  { pool }: SessionSource,
  work: (tx: Tx) => Promise<T>,
): (tx: Tx) => Promise<T> {
  if (pool === undefined) return work;
  return async (tx) => {
    const own = { pool: pool.client, isOpen: true };
    try {
      return await enclosing.run([...openEnclosing(), own], work, tx);
    } finally {
      own.isOpen = false;
    }
  };
}

/** A connection beside the pool; undefined if the driver has none, or the server refuses it. */
async function spareSession(
  source: SessionSource,
  signal = new AbortController().signal,
): Promise<Session | undefined> {
  const spare = source.openSpare?.(true);
  if (spare === undefined) return undefined;
  const close = (): void => void spare.close().catch(() => undefined);
  try {
    return withCleanUp(await spare.acquire(signal), close);
  } catch {
    close();
    signal.throwIfAborted();
    return undefined;
  }
}

function withCleanUp(session: Session, cleanUp: () => void): Session {
  const release = (broken?: Error): void => {
    session.release(broken);
    cleanUp();
  };
  return { ...session, release };
}

/** Waits for a connection as long as a transaction around the user's code would, and gives it back. */
export async function joinPoolQueue(db: SqlDatabase<Dialect>, signal: AbortSignal): Promise<void> {
  const options = { signal, [RUNS_USER_CODE]: true };
  await db.session(() => Promise.resolve(), options);
}
