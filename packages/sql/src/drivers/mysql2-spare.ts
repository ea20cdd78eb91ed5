import type { EventEmitter } from 'node:events';
import type { SqlDriver } from '@quorate/sql';
import { SPARE_CONNECTIONS } from '@quorate/sql/internal';

/** The pool inside one of `mysql2/promise`. The driver has no public way to make another like it. */
interface CorePool<Pool> extends Pick<EventEmitter, 'listeners' | 'on'> {
  readonly config: {
    readonly connectionLimit: number;
    readonly connectionConfig: object;
    readonly queueLimit?: number;
    readonly waitForConnections?: boolean;
  };
  readonly _allConnections?: { readonly length: number };
  readonly _freeConnections?: { readonly length: number };
  readonly _connectionQueue?: { readonly length: number };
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

/** The pool that all results of `promise()` share, with its size and counts. */
export function sharedPoolOf(pool: object): NonNullable<SqlDriver['pool']> {
  const core = (pool as { readonly pool?: Partial<CorePool<object>> }).pool;
  const size = (): number | undefined => core?.config?.connectionLimit;
  if (core?._allConnections === undefined) return { client: core ?? pool, size };
  return {
    client: core,
    size,
    counts: () => ({
      max: size() ?? 0,
      inUse: (core._allConnections?.length ?? 0) - (core._freeConnections?.length ?? 0),
      waiting: core._connectionQueue?.length ?? 0,
    }),
    limitsQueue: (core.config?.queueLimit ?? 0) > 0 || core.config?.waitForConnections === false,
  };
}
