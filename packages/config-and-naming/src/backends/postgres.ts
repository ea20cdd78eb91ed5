import type {
  Backend,
  BackendCall,
  BackendCapabilities,
  Entry,
  EntryWrite,
  PublishResult,
  RemovedEntry,
  Snapshot,
  WatchEvent,
} from '@quorate/config-and-naming';
import { InvalidOptionError, numberOption, optionNames, type Runtime, systemRuntime } from '@quorate/runtime';
import { type SqlDatabase, type SqlTransaction, toSafeInteger } from '@quorate/sql';
import {
  boundedDatabase,
  channelOf,
  databaseOption,
  hintAfterCommitOf,
  withSchema,
} from '@quorate/sql/internal';
import { timeoutOption } from '../mirror/bounded-backend.js';
import { backendCapabilities } from '../capabilities.js';
import { checkKeys, checkTtl, checkWrites } from '../core/checked-writes.js';
import { sql } from '../sql.gen.js';
import { Bell, type Changes, type ChangeSource, type Position, watchChanges } from './watch-changes.js';

export { configSchema } from '../schema.js';

/** The part of a `PgListener` of `@quorate/sql/pg` that is used. */
export interface ChangeListener {
  listen(
    channel: string,
    hear: (payload: string) => void,
    options?: { readonly missed?: () => void },
  ): Promise<() => Promise<void>>;
}

/** Options of {@link postgresBackend}. */
export interface PostgresBackendOptions {
  /**
   * Notifies watchers at each commit: `pgListener(pool)` of `@quorate/sql/pg`. You close it yourself, after whatever uses this
   * backend.
   * @defaultValue none: watchers poll
   */
  readonly listener?: ChangeListener | undefined;
  /**
   * How often watchers look without a notification, in milliseconds. Instances that died are noticed this much later.
   * @defaultValue 1_000; 5_000 with a listener
   */
  readonly pollMs?: number | undefined;
  /**
   * The deadline of each statement, in milliseconds; its connection is then dropped. The server ends a transaction of ours
   * that is idle for half of it, so a process that vanishes blocks others no longer than that.
   * @defaultValue 10_000
   */
  readonly timeoutMs?: number | undefined;
  /** @defaultValue systemRuntime */
  readonly runtime?: Runtime | undefined;
}

const CHANNEL = 'quorate_config';
/** Revisions whose changes are kept for watchers that resume. They are removed this many at a time. */
const HISTORY = 500;
/** The history of a store without any change. */
const NO_MARK = 'none';

/**
 * Keeps configuration and registrations in PostgreSQL, in the tables of `configSchema`. Times to live are measured by the
 * database's clock.
 */
export function postgresBackend(db: SqlDatabase, options: PostgresBackendOptions = {}): Backend {
  optionNames('options', options, { listener: true, pollMs: true, timeoutMs: true, runtime: true });
  if (databaseOption('db', db).dialect !== 'postgres')
    throw new InvalidOptionError('db', db.dialect, 'a database of PostgreSQL');
  const { listener, runtime = systemRuntime } = options;
  const confirmMs = numberOption('pollMs', options.pollMs ?? (listener ? 5_000 : 1_000), { min: 1 });
  const timeoutMs = timeoutOption(options.timeoutMs);
  const limits = { statementTimeoutMs: timeoutMs, idleTimeoutMs: Math.ceil(timeoutMs / 2) };
  const bounded = (call: BackendCall | undefined): SqlDatabase =>
    boundedDatabase(db, { ...limits, signal: call?.signal });
  const bell = new Bell();
  let listening: Promise<unknown> | undefined;
  const ring = (): void => {
    bell.ring();
  };
  /** Listens from the first watch on. If that fails, watchers go on polling, and the next one tries again. */
  const listen = (): void => {
    listening ??= listener?.listen(channelOf(db, CHANNEL), ring, { missed: ring }).then(ring, () => {
      listening = undefined;
    });
  };
  const capabilities: BackendCapabilities = {
    ...backendCapabilities.postgres,
    watching: listener ? 'push' : 'poll',
  };
  const source: ChangeSource = {
    runtime,
    bell,
    confirmMs,
    read: (prefix, after, call) => read(bounded(call), prefix, after),
  };
  return {
    name: 'PostgreSQL',
    capabilities,
    confirmMs,
    get: (prefix, call) => entriesOf(bounded(call), prefix),
    // Our own watchers read at once, without waiting for a poll or a notification.
    publish: (writes, call) =>
      publish(bounded(call), checkWrites(writes)).then((result) => {
        if (result.state === 'published') ring();
        return result;
      }),
    async renew(keys, ttlMs, call) {
      const { rows } = await withSchema('configSchema', () =>
        bounded(call).query<{ key: string }>(RENEW, [JSON.stringify(checkKeys(keys)), checkTtl(ttlMs)]),
      );
      return rows.map(({ key }) => key);
    },
    watch(prefix, after, call) {
      listen();
      return watchChanges(source, prefix, after, call);
    },
  };
}

const LOCK = 'select revision, history_after from config_revision for update';
/** For tables that were truncated. Watchers begin anew, because the changes before it are unknown. */
const BEGIN_ANEW = `insert into config_revision (revision, history_after)
  select newest, newest from coalesce(greatest((select max(revision) from config_entry), (select max(revision) from config_change)), 0) as newest
  on conflict do nothing`;
/** As a join, the planner would expect 100 keys and read the whole table. */
const AMONG_KEYS = 'key = any (array(select json_array_elements_text($1::text::json)))';
const RENEW = `update config_entry set expires_at = clock_timestamp() + $2::bigint * interval '1 millisecond'
  where ${AMONG_KEYS}
    and (expires_at is null or expires_at > clock_timestamp()) returning key`;

/** Rolls the transaction back. */
class Conflict extends Error {
  constructor(readonly result: PublishResult) {
    super('conflict');
  }
}

async function publish(db: SqlDatabase, writes: readonly EntryWrite[]): Promise<PublishResult> {
  try {
    return await withSchema('configSchema', () =>
      db.transaction(async (tx) => {
        const { revision, historyAfter } = await lock(tx);
        await tx.query(sql['expire.postgres'], [revision + 1]);
        await checkRevisions(tx, writes);
        await tx.query(sql['write.postgres'], [revision + 1, JSON.stringify(writes)]);
        await advance(tx, revision + 1, historyAfter);
        return { state: 'published', revision: revision + 1 } as const;
      }),
    );
  } catch (error) {
    if (error instanceof Conflict) return error.result;
    throw error;
  }
}

/** Removes what has expired as a change of its own, unless somebody else did. */
async function expire(db: SqlDatabase): Promise<void> {
  await db.transaction(async (tx) => {
    const { revision, historyAfter } = await lock(tx);
    const { rowCount } = await tx.query(sql['expire.postgres'], [revision + 1]);
    if (rowCount > 0) await advance(tx, revision + 1, historyAfter);
  });
}

async function lock(tx: SqlTransaction): Promise<{ revision: number; historyAfter: number }> {
  const select = () => tx.query<{ revision: unknown; history_after: unknown }>(LOCK);
  let { rows } = await select();
  if (rows.length === 0) {
    await tx.query(BEGIN_ANEW);
    ({ rows } = await select());
  }
  return {
    revision: toSafeInteger(rows[0]?.revision),
    historyAfter: toSafeInteger(rows[0]?.history_after),
  };
}

async function checkRevisions(tx: SqlTransaction, writes: readonly EntryWrite[]): Promise<void> {
  const wanted = writes.filter(({ ifRevision }) => ifRevision !== undefined);
  if (wanted.length === 0) return;
  const { rows } = await tx.query<{ key: string; revision: unknown }>(
    `select key, revision from config_entry where ${AMONG_KEYS}`,
    [JSON.stringify(wanted.map(({ key }) => key))],
  );
  const revisions = new Map(rows.map(({ key, revision }) => [key, toSafeInteger(revision)]));
  for (const { key, ifRevision } of wanted) {
    const revision = revisions.get(key) ?? 0;
    if (revision !== ifRevision) throw new Conflict({ state: 'conflict', key, revision });
  }
}

/** Puts a revision into force, and forgets the oldest ones from time to time. */
async function advance(tx: SqlTransaction, revision: number, historyAfter: number): Promise<void> {
  const keptAfter = revision - historyAfter < 2 * HISTORY ? historyAfter : revision - HISTORY;
  if (keptAfter > historyAfter) await tx.query('delete from config_change where revision <= $1', [keptAfter]);
  await tx.query('update config_revision set revision = $1, history_after = $2', [revision, keptAfter]);
  const afterCommit = hintAfterCommitOf(tx);
  if (afterCommit === undefined) await tx.query(`select pg_notify('${CHANNEL}', '')`);
  else afterCommit(channelOf(tx, CHANNEL), '');
}

async function entriesOf(db: SqlDatabase, prefix: string): Promise<Snapshot & { readonly history: string }> {
  const { rows } = await withSchema('configSchema', () =>
    db.query<{
      now_at: unknown;
      mark_now: string | null;
      key: string | null;
      value: string;
      revision: unknown;
    }>(sql['entries.postgres'], [prefix]),
  );
  const [state] = rows;
  if (state === undefined) {
    await db.transaction(lock);
    return entriesOf(db, prefix);
  }
  const entries = rows.flatMap(({ key, value, revision }) =>
    key === null ? [] : [{ key, value, revision: toSafeInteger(revision) }],
  );
  return { revision: toSafeInteger(state.now_at), history: state.mark_now ?? NO_MARK, entries };
}

interface ChangeRow {
  readonly revision: unknown;
  readonly history_after: unknown;
  readonly changed_at: unknown;
  readonly key: string;
  readonly value: string | null;
  readonly expired: unknown;
  readonly mark: string;
  /** The marks of the watcher's revision and of the newest one. */
  readonly mark_after: string | null;
  readonly mark_now: string | null;
  readonly has_expired: unknown;
}

async function read(db: SqlDatabase, prefix: string, after: Position): Promise<Changes> {
  const { rows } = await withSchema('configSchema', () =>
    db.query<ChangeRow>(sql['changes.postgres'], [after.revision, prefix]),
  );
  const [state] = rows;
  if (state === undefined || Number(state.has_expired) === 1) {
    await expire(db);
    return read(db, prefix, after);
  }
  const [revision, historyAfter] = [toSafeInteger(state.revision), toSafeInteger(state.history_after)];
  const mark = state.mark_after ?? NO_MARK;
  const isKnown = after.revision <= revision && (after.history ?? mark) === mark;
  if (isKnown && after.revision >= historyAfter)
    return {
      events: state.changed_at === null ? [] : changesOf(rows),
      revision,
      history: state.mark_now ?? NO_MARK,
    };
  const isPruned = state.mark_after === null && historyAfter > 0;
  const diverged = after.history !== undefined && !isKnown && !isPruned;
  const { entries, ...position } = await entriesOf(db, prefix);
  return { events: [{ type: 'resync', entries, ...position, ...(diverged && { diverged }) }], ...position };
}

/** One event for each revision; the rows are in order. */
function changesOf(rows: readonly ChangeRow[]): WatchEvent[] {
  const changes = new Map<number, { history: string; entries: Entry[]; removed: RemovedEntry[] }>();
  for (const { changed_at, key, value, expired, mark } of rows) {
    const revision = toSafeInteger(changed_at);
    const change = changes.get(revision) ?? { history: mark, entries: [], removed: [] };
    changes.set(revision, change);
    if (value === null) change.removed.push({ key, expired: Number(expired) === 1 });
    else change.entries.push({ key, value, revision });
  }
  return [...changes].map(([revision, change]) => ({ type: 'change', revision, ...change }));
}
