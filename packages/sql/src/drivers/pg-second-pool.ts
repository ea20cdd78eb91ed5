/** Connections beside a user's pool of `pg`, with the same settings. */
import type { EventEmitter } from 'node:events';
import type { Runtime } from '@quorate/runtime';
import { CLOSE_GRACE_MS, settleWithin } from '@quorate/runtime/internal';
import type { OpenListener } from '../own-listener.js';
import { type PgPool, watchPool } from './pg-client.js';
import { type PgListener, pgListener } from './pg-listener.js';

/** The members of a `Pool` that are needed to make another one like it. A pool of another library may lack them. */
export interface CopyablePool extends PgPool, Pick<EventEmitter, 'listeners' | 'addListener'> {
  readonly options: { readonly max: number };
  readonly ending: boolean;
  end(): Promise<void>;
}

/** Without a limit, connections to a silent server would fill the second pool. */
const CONNECT_MS = 10_000;
/** Its user polls now and then anyway, so a silent connection only delays it. */
const PING_MS = 30_000;

export function isCopyable(pool: PgPool): pool is CopyablePool {
  const { options, ending } = pool as Partial<CopyablePool>;
  return options?.max !== undefined && ending === false;
}

/** A pool like `pool`, apart from `changes`. The caller ends it. */
export function copyPool(pool: CopyablePool, changes: { readonly max: number }): CopyablePool {
  // The password is not enumerable.
  const settings = Object.getOwnPropertyNames(pool.options).map((name) => [
    name,
    Reflect.get(pool.options, name) as unknown,
  ]);
  const copy = new (pool.constructor as new (settings: object) => CopyablePool)({
    ...(Object.fromEntries(settings) as object),
    min: 0,
    connectionTimeoutMillis: CONNECT_MS,
    ...changes,
  });
  // Users set the search path or the role there.
  for (const listener of pool.listeners('connect')) copy.addListener('connect', listener as () => void);
  watchPool(copy);
  return copy;
}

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
