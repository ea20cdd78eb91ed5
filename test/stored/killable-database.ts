// A database with two clients, one of which can die as a killed process does: its connections close, and it sends nothing more.
import { mkdtempSync, rmSync } from 'node:fs';
import { connect, Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Dialect, migrate, type MigrationSet, type SqlConnection, type SqlDatabase } from '@quorate/sql';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { pgDatabase } from '@quorate/sql/pg';
import { sqliteDatabase } from '@quorate/sql/sqlite';
import { freshDatabase } from '@quorate/testing';
import Sqlite from 'better-sqlite3';
import { createPool } from 'mysql2/promise';
import pg from 'pg';

export interface KillableDatabase extends AsyncDisposable {
  /** The client that survives. */
  readonly db: SqlDatabase<Dialect>;
  /** The client that `kill` ends. After a kill, it is that of a new process. */
  victim(): SqlDatabase<Dialect>;
  kill(): void;
  /** Drops everything. */
  clear(): Promise<void>;
}

/** An empty database, which is dropped on disposal. */
export async function killableDatabase(dialect: Dialect): Promise<KillableDatabase> {
  if (dialect === 'sqlite') return killableFile();
  const fresh = await freshDatabase(dialect);
  const { hostname, port } = new URL(fresh.url);
  const pools: { end(): Promise<void> }[] = [];
  const open = (sockets: Socket[]): SqlDatabase<Dialect> => {
    const kept = (socket: Socket) => (sockets.push(socket), socket);
    if (dialect === 'mysql') {
      const pool = createPool({
        uri: fresh.url,
        stream: () => kept(connect(Number(port), hostname).setNoDelay()),
      });
      pools.push(pool);
      return mysqlDatabase(pool);
    }
    const pool = new pg.Pool({ connectionString: fresh.url, stream: () => kept(new Socket()) });
    pools.push(pool.on('error', () => undefined));
    return pgDatabase(pool);
  };
  const db = open([]);
  const sockets: Socket[] = [];
  let victim: SqlDatabase<Dialect> | undefined;
  return {
    db,
    victim: () => (victim ??= open(sockets)),
    kill() {
      for (const socket of sockets.splice(0)) socket.destroy();
      victim = undefined;
    },
    async clear() {
      if (dialect === 'postgres') await db.query('drop schema public cascade; create schema public');
      else await db.session((connection) => dropMysqlTables(connection));
    },
    async [Symbol.asyncDispose]() {
      await Promise.allSettled(pools.map((pool) => pool.end()));
      await fresh.drop();
    },
  };
}

async function dropMysqlTables(connection: SqlConnection<Dialect>): Promise<void> {
  const { rows } = await connection.query('show tables');
  await connection.query('set foreign_key_checks = 0');
  await connection.query(`drop table ${rows.flatMap((row) => Object.values(row)).join(', ')}`);
  await connection.query('set foreign_key_checks = 1');
}

function killableFile(): KillableDatabase {
  const folder = mkdtempSync(join(tmpdir(), 'quorate-killed-'));
  const open = () => {
    const client = new Sqlite(join(folder, 'db')).exec('pragma synchronous = off');
    return { client, db: sqliteDatabase(client, { syncCommits: false }) };
  };
  const survivor = open();
  let victim = open();
  return {
    db: survivor.db,
    victim: () => victim.db,
    kill() {
      victim.client.close();
      victim = open();
    },
    clear() {
      const tables = `select name from sqlite_master where type = 'table' and name not like 'sqlite_%' order by rowid desc`;
      for (const name of survivor.client.prepare<[], string>(tables).pluck().all())
        survivor.client.exec(`drop table ${name}`);
      return Promise.resolve();
    },
    [Symbol.asyncDispose]() {
      for (const { client } of [survivor, victim]) client.close();
      rmSync(folder, { recursive: true });
      return Promise.resolve();
    },
  };
}

const CHANGES_NOTHING = /^(select|show|set|start transaction)\b/;

/**
 * Migrates with a process that is killed once it has made `writes` writes, or just before its first one if that is 0. Writes are the
 * statements of migrations, their notes, and MySQL's commits. Resolves with false if it finished with fewer.
 */
export async function migrateUntilKilled(
  database: KillableDatabase,
  set: MigrationSet,
  writes: number,
): Promise<boolean> {
  const victim = database.victim();
  const death = new Error('killed');
  let [made, isDead] = [0, false];
  const dieIfDue = () => {
    if (made !== writes) return;
    if (!isDead) database.kill();
    isDead = true;
    throw death;
  };
  const counted = <C extends SqlConnection<Dialect>>(connection: C): C => ({
    ...connection,
    dialect: connection.dialect,
    async query(text: string, values?: readonly unknown[]) {
      if (!isDead && CHANGES_NOTHING.test(text)) return connection.query(text, values);
      dieIfDue();
      const result = await connection.query(text, values);
      made++;
      dieIfDue();
      return result;
    },
  });
  const db: SqlDatabase<Dialect> = {
    dialect: victim.dialect,
    query: (...all) => victim.query(...all),
    transaction: (work, options) => victim.transaction((tx) => work(counted(tx)), options),
    session: (work, options) => victim.session((connection) => work(counted(connection)), options),
  };
  return migrate(db, set).then(
    () => false,
    (error: unknown) => {
      if (!isDead) throw error;
      return true;
    },
  );
}
