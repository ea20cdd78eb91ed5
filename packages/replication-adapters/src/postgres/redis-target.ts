import { QuorateError, systemRuntime } from '@quorate/runtime';
import { openRedis, redisScript } from '@quorate/runtime/internal/redis';
import type { PostgresTarget } from '@quorate/replication-adapters/pg';
import type { Redis } from 'ioredis';
import { lua } from '../lua.gen.js';
import { exactParsers, type RowChange, rowChange, tableName } from './redis-rows.js';
import { UnknownOptions } from '../support/unknown-options.js';

/** Options of {@link redisTarget}. */
export interface RedisTargetOptions {
  /** Begins the names of all keys. On a cluster it needs braces, such as `{shop}:`. @defaultValue '' */
  readonly prefix?: string;
  /** The deadline of each call of Redis, in milliseconds. @defaultValue 10_000 */
  readonly timeoutMs?: number;
}

/** One run of the script. */
interface Call {
  /** Belongs to a copy. */
  readonly copying: boolean;
  /** Begins that copy. */
  readonly begins?: boolean;
  /** The table of which a page of rows is removed, from `cursor` on. */
  readonly sweep?: string;
  readonly cursor?: string;
  readonly changes?: readonly RowChange[];
  readonly position?: string | undefined;
  readonly checkpoint?: string | undefined;
}

const APPLY = redisScript(lua['target-apply']);
const EVICTION = {
  code: 'QUORATE_REPLICA_EVICTION',
  what: 'parts of a copy, which then lacks them',
  keysExpire: false,
};

/**
 * Keeps PostgreSQL rows in Redis for `followPostgres`: each is a hash of its columns, such as `product:7`, without those that
 * are null. Rows of other schemas than `public` begin with it, and several key columns are joined by `:`. A row whose name is
 * taken, by another row or by a key of ours such as `product:rows`, is `product:#["rows"]`: its key as JSON.
 *
 * The changes of a batch and the position in PostgreSQL's log are written in one atomic step. The position is in
 * `<prefix>postgres:position`. While a copy is made anew, the old rows stay until they are replaced. If Redis has
 * lost its data or gone back in time, the next batch rejects with `COPY_LOST`, and `followPostgres` makes a new copy.
 *
 * Keep `maxmemory-policy` at `noeviction` or one that begins with `volatile`: with others the server may delete rows, which
 * nobody notices. A warning says so.
 */
export function redisTarget(client: Redis, options: RedisTargetOptions = {}): PostgresTarget {
  new UnknownOptions(systemRuntime).report('redisTarget', options, { prefix: true, timeoutMs: true });
  const { prefix = '', timeoutMs } = options;
  const redis = openRedis(client, { timeoutMs });
  const keyOf = (name: string): string => `${prefix}postgres:${name}`;
  const keys = ['position', 'copying', 'checkpoint', 'tables'].map(keyOf);
  /** The checkpoint that the next batch follows; undefined until it was read. */
  let expected: string | undefined;

  /** The client reconnects silently, so a call can reach a server that came back empty or older. That one changes nothing. */
  async function run(call: Call, signal: AbortSignal | undefined): Promise<string> {
    const cursor = await redis.run(
      APPLY,
      keys,
      [redis.keyPrefix, JSON.stringify({ changes: [], ...call, expected })],
      { signal },
    );
    if (typeof cursor !== 'string')
      throw new QuorateError(
        'COPY_LOST',
        `Redis no longer has the last batch in ${keyOf('checkpoint')}: it lost data or was replaced`,
      );
    if (expected !== undefined) expected = call.checkpoint ?? expected;
    return cursor;
  }

  async function sweep(table: string, copying: boolean, signal: AbortSignal | undefined): Promise<void> {
    let cursor = '0';
    do cursor = await run({ sweep: table, cursor, copying }, signal);
    while (cursor !== '0');
  }

  return {
    parsers: exactParsers,
    async hasCopy() {
      void redis.warnOfEviction(EVICTION);
      return Number(await redis.command(['exists', keyOf('position')])) === 1;
    },
    async checkpoint() {
      void redis.warnOfEviction(EVICTION);
      const [position, copying, checkpoint] = (await redis.command(['mget', ...keys.slice(0, 3)])) as (
        string | null
      )[];
      expected = checkpoint ?? '';
      return (position ?? copying) === null ? undefined : expected;
    },
    async apply({ changes: all, position, checkpoint, snapshot: copying, first }, signal) {
      let changes: RowChange[] = [];
      const emptied = new Set<string>();
      for (const change of all) {
        if (change.kind === 'truncate') {
          for (const table of change.tables) emptied.add(tableName(prefix, table));
          changes = changes.filter(
            ({ table }) => !change.tables.some((one) => tableName(prefix, one) === table),
          );
        } else if (change.kind !== 'message') changes.push(rowChange(prefix, change));
      }
      for (const table of emptied) await sweep(table, false, signal);
      let call: Call = { copying, begins: copying && first, changes };
      if (copying && position !== undefined) {
        // The copy is complete: what it does not have was deleted meanwhile.
        await run(call, signal);
        for (const table of (await redis.command(['smembers', keyOf('tables')], { signal })) as string[])
          await sweep(table, true, signal);
        call = { copying };
      }
      await run({ ...call, position: position?.toString(), checkpoint }, signal);
    },
  };
}
