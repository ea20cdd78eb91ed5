/**
 * Transactions around the user's code leave one connection of their pool free. That code often reads through the pool, beside
 * its transaction. If such transactions held every connection, each would wait for the others until its deadline.
 */
import { abortable, deferred } from '@quorate/runtime';
import { processWide } from '@quorate/runtime/internal';
import type { Dialect, SqlDatabase } from './contract.js';
import type { SessionSource } from './session.js';

/** A member of the options of a transaction or session, so that it passes the wrappers of a database. */
export const RUNS_USER_CODE = Symbol.for('@quorate/sql#runsUserCode');

/** A smaller pool is not shared out: one such transaction inside another would never begin. */
const LEAST_SIZE = 3;

interface Share {
  taken: number;
  /** In the order of arrival. */
  readonly waiters: Set<() => void>;
}

const shares = /* @__PURE__ */ processWide('sql#poolShares', () => new WeakMap<object, Share>());

/** The connections of `source` but one. All databases on one pool count together. */
export function leavingOneFree(source: SessionSource): SessionSource {
  const { dialect, pool } = source;
  if (pool === undefined) return source;
  const share = shares.get(pool.client) ?? { taken: 0, waiters: new Set() };
  shares.set(pool.client, share);

  const admit = (): void => {
    const size = pool.size() ?? 0;
    for (const wake of share.waiters) {
      if (size >= LEAST_SIZE && share.taken >= size - 1) return;
      share.waiters.delete(wake);
      share.taken++;
      wake();
    }
  };
  return {
    dialect,
    async acquire(signal) {
      const turn = deferred();
      const leave = (): void => {
        if (!share.waiters.delete(turn.resolve)) share.taken--;
        admit();
      };
      share.waiters.add(turn.resolve);
      admit();
      try {
        if (share.waiters.has(turn.resolve)) await abortable(turn.promise, signal);
        const session = await source.acquire(signal);
        const release = (broken?: Error): void => {
          leave();
          session.release(broken);
        };
        return { ...session, release };
      } catch (error) {
        leave();
        throw error;
      }
    },
  };
}

/** Waits for a connection as long as a transaction around the user's code would, and gives it back. */
export async function joinPoolQueue(db: SqlDatabase<Dialect>, signal: AbortSignal): Promise<void> {
  const options = { signal, [RUNS_USER_CODE]: true };
  await db.session(() => Promise.resolve(), options);
}
