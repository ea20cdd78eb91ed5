import { InvalidOptionError, QuorateError } from '@quorate/runtime';
import type { PostgresTarget } from '@quorate/replication-adapters/pg';
import { type PgChange, type PgRow, type PgTable, UNCHANGED } from '@quorate/sql/pg-changes';
import type { ChainableCommander, Redis } from 'ioredis';
import { warnOfEviction } from './redis-eviction.js';

/** Options of {@link redisTarget}. */
export interface RedisTargetOptions {
  /** Begins the names of all keys. On a cluster it needs braces, such as `{shop}:`. @defaultValue '' */
  readonly prefix?: string;
}

/** Rows that are deleted at once. */
const PAGE = 1_000;

/**
 * Keeps PostgreSQL rows in Redis for `followPostgres`: each is a hash of its columns, such as `product:7`, without those that
 * are null. Rows of other schemas than `public` begin with it, and several key columns are joined by `:`.
 *
 * The changes of a batch and the position in PostgreSQL's log are written in one atomic step. The position is in
 * `<prefix>postgres:position`. While a copy is made anew, the old rows stay until they are replaced. If Redis has
 * lost its data, the next batch rejects with `COPY_LOST`, and `followPostgres` makes a new copy.
 *
 * Keep `maxmemory-policy` at `noeviction` or one that begins with `volatile`: with others the server may delete rows, which
 * nobody notices. A warning says so.
 */
export function redisTarget(client: Redis, { prefix = '' }: RedisTargetOptions = {}): PostgresTarget {
  const position = `${prefix}postgres:position`;
  /** Exists while a copy is made, and then becomes the position. */
  const begun = `${prefix}postgres:copying`;
  const tables = `${prefix}postgres:tables`;
  const nameOf = ({ schema, name }: PgTable): string =>
    `${prefix}${schema === 'public' ? '' : `${schema}.`}${name}`;
  /** The names of all rows of a table, and those that a new copy has so far. */
  const rowsOf = (table: string): string => `${table}:rows`;
  const copiedOf = (table: string): string => `${table}:copied`;

  function set(write: ChainableCommander, table: PgTable, row: PgRow, copying: boolean): void {
    const name = rowName(nameOf(table), table, row);
    const columns = Object.entries(row).filter(([, value]) => value !== UNCHANGED);
    const nulls = columns.filter(([, value]) => value === null).map(([column]) => column);
    const values = columns
      .filter(([, value]) => value !== null)
      .flatMap(([column, value]) => [column, textOf(value)]);
    if (nulls.length > 0) write.hdel(name, ...nulls);
    if (values.length > 0) write.hset(name, ...values);
    write.sadd(tables, nameOf(table)).sadd(rowsOf(nameOf(table)), name);
    if (copying) write.sadd(copiedOf(nameOf(table)), name);
  }

  function remove(write: ChainableCommander, table: PgTable, row: PgRow): void {
    const name = rowName(nameOf(table), table, row);
    write.del(name).srem(rowsOf(nameOf(table)), name);
  }

  async function removeRows(table: string, names: readonly string[]): Promise<void> {
    for (let at = 0; at < names.length; at += PAGE) {
      const page = names.slice(at, at + PAGE);
      await done(
        client
          .multi()
          .del(...page)
          .srem(rowsOf(table), ...page),
      );
    }
  }

  async function apply(
    change: PgChange,
    write: ChainableCommander,
    copying: boolean,
  ): Promise<ChainableCommander> {
    if (change.kind === 'insert') set(write, change.table, change.row, copying);
    else if (change.kind === 'delete') remove(write, change.table, change.old);
    else if (change.kind === 'update') {
      if (change.old !== undefined) remove(write, change.table, change.old);
      set(write, change.table, change.row, false);
    } else if (change.kind === 'truncate') {
      await done(write);
      for (const table of change.tables)
        await removeRows(nameOf(table), await client.smembers(rowsOf(nameOf(table))));
      return client.multi();
    }
    return write;
  }

  return {
    async hasCopy() {
      void warnOfEviction(client);
      return (await client.exists(position)) === 1;
    },
    async apply({ changes, position: reached, snapshot, first }) {
      if (snapshot && first) {
        const copied = (await client.smembers(tables)).map(copiedOf);
        if (copied.length > 0) await client.del(copied);
        await client.set(begun, '');
      }
      let write = client.multi();
      for (const change of changes) write = await apply(change, write, snapshot);
      if (snapshot && reached !== undefined) {
        // The copy is complete: what it does not have was deleted meanwhile.
        for (const table of await client.smembers(tables)) {
          await removeRows(table, await client.sdiff(rowsOf(table), copiedOf(table)));
          write.del(copiedOf(table));
        }
      }
      // The client reconnects silently, so a batch can reach a server that came back empty. It must not get a position.
      const mark = snapshot ? begun : position;
      if (reached !== undefined) write.set(mark, String(reached), 'XX');
      if ((await done(write.exists(mark))) === 0)
        throw new QuorateError('COPY_LOST', `Redis has lost ${mark} and its rows: it needs a new copy`);
      if (snapshot && reached !== undefined) await client.rename(begun, position);
    },
  };
}

function rowName(table: string, { name, columns }: PgTable, row: PgRow): string {
  const keys = columns.filter(({ key }) => key);
  if (keys.length === 0)
    throw new InvalidOptionError('publication', name, 'a publication of tables with primary keys');
  return [table, ...keys.map((column) => textOf(row[column.name]))].join(':');
}

const textOf = (value: unknown): string =>
  typeof value === 'string' ? value : value instanceof Date ? value.toISOString() : JSON.stringify(value);

/** Runs a transaction. Returns the answer to its last command, or throws the first error. */
async function done(write: ChainableCommander): Promise<unknown> {
  const answers = (await write.exec()) ?? [];
  for (const [error] of answers) if (error !== null) throw error;
  return answers.at(-1)?.[1];
}
