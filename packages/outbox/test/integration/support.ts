import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { inboxSchema, outboxSchemaWith } from '@quorate/outbox';
import { abortable, deadline, type Runtime, systemRuntime } from '@quorate/runtime';
import { type Dialect, migrate, type SqlDatabase } from '@quorate/sql';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { pgDatabase } from '@quorate/sql/pg';
import { sqliteDatabase } from '@quorate/sql/sqlite';
import { freshDatabase } from '@quorate/testing';
import { createPool } from 'mysql2/promise';
import pg from 'pg';

/** A fresh database with the tables of the outbox. */
export interface AnyOutboxDatabase extends AsyncDisposable {
  /** Its address, or its file. */
  readonly url: string;
  readonly db: SqlDatabase<Dialect>;
}

/** A fresh database of PostgreSQL with the tables of outbox and inbox. */
export interface OutboxDatabase extends AnyOutboxDatabase {
  readonly pool: pg.Pool;
  readonly db: SqlDatabase;
}

/** An outbox in the database that most tests use. */
export async function outboxDatabase(partitions = 8, twoPhase = false): Promise<OutboxDatabase> {
  const database = await freshDatabase('postgres', { twoPhase });
  const pool = new pg.Pool({ connectionString: database.url, max: 20 });
  // Dropping the database may end connections that the pool has released and not yet closed.
  pool.on('error', () => {});
  const db = pgDatabase(pool);
  await migrate(db, outboxSchemaWith({ partitions }));
  await migrate(db, inboxSchema);
  return {
    url: database.url,
    pool,
    db,
    async [Symbol.asyncDispose]() {
      await pool.end();
      await database.drop();
    },
  };
}

/** An outbox in the database of any dialect. */
export async function outboxDatabaseOn(dialect: Dialect, partitions = 8): Promise<AnyOutboxDatabase> {
  if (dialect === 'postgres') return outboxDatabase(partitions);
  const opened = await (dialect === 'mysql' ? openMysql() : openSqlite());
  await migrate(opened.db, outboxSchemaWith({ partitions }));
  await migrate(opened.db, inboxSchema);
  return opened;
}

/** A database of MySQL or MariaDB without tables. */
export async function openMysql(): Promise<AnyOutboxDatabase> {
  const database = await freshDatabase('mysql');
  const pool = createPool({ uri: database.url, connectionLimit: 20 });
  return {
    url: database.url,
    db: mysqlDatabase(pool),
    async [Symbol.asyncDispose]() {
      await pool.end();
      await database.drop();
    },
  };
}

/** A database of SQLite without tables. */
export async function openSqlite(): Promise<AnyOutboxDatabase> {
  const folder = await mkdtemp(join(tmpdir(), 'quorate-outbox-'));
  const url = join(folder, 'outbox.db');
  // Tests run commands in this process, where a second driver would break the locks on the file.
  const client = new DatabaseSync(url);
  client.exec('pragma journal_mode = wal; pragma synchronous = off');
  return {
    url,
    db: sqliteDatabase(client),
    async [Symbol.asyncDispose]() {
      client.close();
      await rm(folder, { recursive: true });
    },
  };
}

/** A lease that no test outlives. Its relay has one heartbeat, at its start. */
export const LONG_LEASE_MS = 900_000;

/** The options of a relay with frequent heartbeats, whose lease still cannot lapse when the machine stalls. */
export const QUICK_HEARTBEATS: { readonly leaseMs: number; readonly runtime: Runtime } = {
  leaseMs: LONG_LEASE_MS,
  runtime: {
    ...systemRuntime,
    setTimer(delayMs, run, options) {
      // The loop subtracts the time that has passed since it chose the delay.
      const isHeartbeat = Math.abs(delayMs - LONG_LEASE_MS / 3) < 10_000 || delayMs === LONG_LEASE_MS / 20;
      return systemRuntime.setTimer(isHeartbeat ? 100 : delayMs, run, options);
    },
  },
};

/** Gives all partitions to another relay. Locks them in a relay's order, so that the two cannot deadlock. */
export function stealPartitions(db: SqlDatabase<Dialect>): Promise<void> {
  return db.transaction(async (tx) => {
    if (db.dialect === 'postgres')
      await tx.query('select from outbox_partition order by partition for update');
    await tx.query(`update outbox_partition set owner = 'thief', fence = fence + 1`);
  });
}

/** A promise to settle from outside, so that a test waits for what happens and not for time. */
export function gate<T = void>(): { readonly opened: Promise<T>; open(value: T): void } {
  let open: (value: T) => void = () => {};
  const opened = new Promise<T>((resolve) => {
    open = resolve;
  });
  return { opened, open };
}

/** Collects what arrives and lets a test wait until enough of it is there. */
export class Collector<T> {
  readonly items: T[] = [];
  readonly #waiting = new Set<() => void>();

  add(...items: T[]): void {
    this.items.push(...items);
    for (const check of this.#waiting) check();
  }

  async until(done: (items: readonly T[]) => boolean, timeoutMs = 60_000): Promise<readonly T[]> {
    using limit = deadline(systemRuntime, timeoutMs, {
      what: `the collector (${String(this.items.length)} items)`,
    });
    const arrived = gate();
    const check = (): void => {
      if (done(this.items)) arrived.open();
    };
    this.#waiting.add(check);
    check();
    try {
      await abortable(arrived.opened, limit.signal);
    } finally {
      this.#waiting.delete(check);
    }
    return this.items;
  }

  count(count: number): Promise<readonly T[]> {
    return this.until((items) => items.length >= count);
  }
}
