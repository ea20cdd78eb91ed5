import { type BackendCall, LockBackendError } from '@quorate/distributed-lock';
import { InvalidOptionError, type Runtime } from '@quorate/runtime';
import { reportIgnoredPrefix } from '@quorate/runtime/internal';
import { openRedis, type Redis } from '@quorate/runtime/internal/redis';

/** Checks that a value is a client that locks can be kept with. Its calls have no deadline: the core gives each one. */
export function clientOption(option: string, client: unknown, runtime: Runtime, cluster: boolean): Redis {
  // Releases that run beside this one name their locks without the `keyPrefix` of node-redis.
  const redis = openRedis(client, { option, runtime, timeoutMs: Infinity, ignoreNodeRedisPrefix: true });
  const refuse = (what: string): never => {
    const wanted = `a Redis${cluster ? ' or Cluster' : ''} of ioredis or iovalkey, or an open client of node-redis`;
    throw new InvalidOptionError(option, what, wanted);
  };
  if ('masters' in (client as object)) refuse('a cluster of node-redis');
  if (!('on' in (client as object))) refuse('an object');
  if (redis.isCluster && !cluster)
    refuse('a Cluster, which is one system: its nodes do not fail independently');
  if (redis.status === 'end') refuse('a closed client, of status end');
  return redis;
}

/** Warns once if the names of locks lack the client's `keyPrefix`. */
export function warnOfIgnoredPrefix(redis: Redis, prefix: string): void {
  const ignored = redis.ignoredKeyPrefix;
  // Our own option refuses braces.
  reportIgnoredPrefix('locks', 'keyPrefix of node-redis', ignored, prefix, ignored.replaceAll(/[{}]/g, ''));
}

/** Throws at once for a client that never connects again, so that nothing is retried. */
export function assertOpen(redis: Redis, key: string): void {
  if (redis.status === 'end')
    throw new LockBackendError(
      key,
      `the client of ${redis.address} was closed, its status is end; nothing was sent`,
    );
}

/** Warns, once for each client, if its server may evict locks to free memory. */
export function warnOfEviction(redis: Redis, call: BackendCall | undefined): void {
  void redis.warnOfEviction({
    code: 'QUORATE_LOCK_EVICTION',
    what: 'locks that are held',
    keysExpire: true,
    report: call?.report,
  });
}
