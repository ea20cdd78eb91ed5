/** Connections beside a user's pool of `pg`, with the same settings. */
import type { EventEmitter } from 'node:events';
import { CLOSE_GRACE_MS, settleWithin } from '@quorate/runtime/internal';
import type { OpenListener } from '../own-listener.js';
import { type PgPool, watchPool } from './pg-client.js';
import { pgListener } from './pg-listener.js';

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

export function listenerBeside(pool: CopyablePool): OpenListener {
  return (runtime, onLost) => {
    // The second connection sends the test notification, and ends right after it.
    const changes = { max: 2, idleTimeoutMillis: 1 };
    const own = copyPool(pool, changes);
    const listener = pgListener(own, { runtime, pingMs: PING_MS, onError: onLost });
    return {
      listen: (channel, hear, options) => listener.listen(channel, hear, options),
      async close() {
        await listener.close();
        if (!own.ending) await settleWithin(runtime, CLOSE_GRACE_MS, own.end());
      },
    };
  };
}
