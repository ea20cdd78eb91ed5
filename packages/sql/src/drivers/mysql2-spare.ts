import type { EventEmitter } from 'node:events';
import { SPARE_CONNECTIONS } from '@quorate/sql/internal';

/** The pool inside one of `mysql2/promise`. The driver has no public way to make another like it. */
interface CorePool<Pool> extends Pick<EventEmitter, 'listeners' | 'on'> {
  readonly config: { readonly connectionLimit: number; readonly connectionConfig: object };
  readonly _allConnections?: { readonly length: number };
  readonly _closed?: boolean;
  promise(): Pool & { end(): Promise<void> };
}

/** A small pool with the settings of `pool`; undefined unless `pool` is open and full. */
export function sparePoolOf<Pool extends object>(pool: Pool): (Pool & { end(): Promise<void> }) | undefined {
  const core = (pool as { readonly pool?: CorePool<Pool> }).pool;
  if (core?._closed !== false) return undefined;
  const { connectionLimit, connectionConfig } = core.config;
  const hasRoom = connectionLimit === 0 || (core._allConnections?.length ?? 0) < connectionLimit;
  if (hasRoom) return undefined;
  const config = {
    ...core.config,
    // A pool writes itself into these settings.
    connectionConfig: Object.create(
      Object.getPrototypeOf(connectionConfig) as object,
      Object.getOwnPropertyDescriptors(connectionConfig),
    ) as object,
    connectionLimit: SPARE_CONNECTIONS,
    maxIdle: SPARE_CONNECTIONS,
    waitForConnections: true,
    queueLimit: 0,
  };
  const spare = new (core.constructor as new (options: object) => CorePool<Pool>)({ config });
  // Users set variables of the session there.
  for (const listener of core.listeners('connection')) spare.on('connection', listener as () => void);
  return spare.promise();
}

/** The pool that all results of `promise()` share, with its size. */
export function sharedPoolOf(pool: object): { client: object; size(): number | undefined } {
  const core = (pool as { readonly pool?: Partial<CorePool<object>> }).pool;
  return { client: core ?? pool, size: () => core?.config?.connectionLimit };
}
