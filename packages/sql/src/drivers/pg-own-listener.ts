/** The listener beside a user's pool of `pg`. */
import type { Runtime } from '@quorate/runtime';
import { CLOSE_GRACE_MS, settleWithin } from '@quorate/runtime/internal';
import type { OpenListener } from '../own-listener.js';
import { type PgListener, pgListener } from './pg-listener.js';
import { type CopyablePool, copyPool } from './pg-second-pool.js';

/** Its user polls now and then anyway, so a silent connection only delays it. */
const PING_MS = 30_000;

/** A connection that listens, and the parts that use it. */
interface SharedListener {
  readonly own: CopyablePool;
  readonly listener: PgListener;
  readonly users: Set<{ readonly onLost: () => void }>;
}

/** The parts on one database share a connection, which ends when the last of them closes its listener. */
export function listenerBeside(pool: CopyablePool): OpenListener {
  let current: SharedListener | undefined;
  return (runtime, onLost) => {
    const { own, listener, users } = (current ??= openShared(pool, runtime));
    const user = { onLost };
    users.add(user);
    const closing = new AbortController();
    const listenings: Promise<() => Promise<void>>[] = [];
    let closed: Promise<void> | undefined;
    const leave = async (): Promise<void> => {
      users.delete(user);
      if (users.size > 0) {
        closing.abort();
        await Promise.allSettled(listenings.map(async (listening) => (await listening)()));
        return;
      }
      current = undefined;
      await listener.close();
      await settleWithin(runtime, CLOSE_GRACE_MS, own.end());
    };
    return {
      listen(channel, hear, options) {
        const listening = listener.listen(channel, hear, { ...options, signal: closing.signal });
        listenings.push(listening);
        return listening;
      },
      close: () => (closed ??= leave()),
    };
  };
}

function openShared(pool: CopyablePool, runtime: Runtime): SharedListener {
  // The second connection sends the test notification, and ends right after it.
  const changes = { max: 2, idleTimeoutMillis: 1 };
  const own = copyPool(pool, changes);
  const users: SharedListener['users'] = new Set();
  const onError = (): void => {
    for (const user of users) user.onLost();
  };
  return { own, users, listener: pgListener(own, { runtime, pingMs: PING_MS, onError }) };
}
