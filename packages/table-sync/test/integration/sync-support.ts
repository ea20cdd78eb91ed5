import {
  pgTablesSource,
  type PgTablesSourceOptions,
  synchronize,
  type SynchronizeOptions,
  syncSchema,
} from '@quorate/table-sync';
import { migrate, type SqlDatabase, type SqlRow } from '@quorate/sql';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { pgDatabase } from '@quorate/sql/pg';
import { freshDatabase } from '@quorate/testing';
import { createPool } from 'mysql2/promise';
import pg from 'pg';
import { expect, onTestFinished } from 'vitest';

export interface Place {
  readonly url: string;
  readonly db: SqlDatabase;
  /** Runs statements separated by semicolons, and returns the rows of the last as arrays. */
  readonly sql: (text: string) => Promise<unknown[][]>;
}

const arrays = (rows: readonly SqlRow[]) => rows.map((row) => Object.values(row));

/** A pool for the running test. */
export function postgresAt(url: string): Place {
  const pool = new pg.Pool({ connectionString: url, max: 3 }).on('error', () => {});
  onTestFinished(() => pool.end());
  const sql = async (text: string) =>
    [await pool.query({ text, rowMode: 'array' })].flat().at(-1)?.rows as unknown[][];
  return { url, db: pgDatabase(pool), sql };
}

let databases = 0;

/** A new database with the table of positions, on a server that ends with the test file. */
export async function postgresOn(server: { url: string }, how = ''): Promise<Place> {
  const name = `sync_${++databases}`;
  await postgresAt(server.url).sql(`create database ${name} ${how}`);
  const place = postgresAt(Object.assign(new URL(server.url), { pathname: `/${name}` }).href);
  await migrate(place.db, syncSchema);
  return place;
}

/** A new database with the table of positions, on the shared MariaDB or MySQL. */
export async function mysql(): Promise<Place> {
  const fresh = await freshDatabase('mysql');
  const pool = createPool(fresh.url);
  onTestFinished(() => pool.end().then(() => fresh.drop()));
  const db = mysqlDatabase(pool);
  await migrate(db, syncSchema);
  const sql = (text: string) =>
    db.session(async (session) => {
      let rows: readonly SqlRow[] = [];
      for (const statement of text.split(';')) ({ rows } = await session.query(statement));
      return arrays(rows);
    });
  return { url: fresh.url, db, sql };
}

let slots = 0;

/** The options that read publication `p` of a database on a new slot. */
export function logOf({ url }: Pick<Place, 'url'>) {
  const connect = () => new pg.Client({ connectionString: url, replication: 'database' } as pg.ClientConfig);
  return { connect, slot: `slot_${++slots}`, publication: 'p', onError: () => {} };
}

/** Runs a synchronisation until `stop` or the end of the test. */
export function follow(
  source: Place,
  to: SynchronizeOptions<SqlRow>['to'],
  log: PgTablesSourceOptions = logOf(source),
  more: Partial<SynchronizeOptions<SqlRow>> = {},
) {
  const stopping = new AbortController();
  let failure: Error | undefined;
  const ended = synchronize({
    name: log.slot,
    from: more.from ?? pgTablesSource(log),
    to,
    signal: stopping.signal,
    ...more,
  }).then(
    () => undefined,
    (error: unknown) => (stopping.signal.aborted ? undefined : (failure = error as Error)),
  );
  const stop = async () => {
    stopping.abort();
    await ended;
  };
  onTestFinished(stop);
  const slotHas = async (condition: string) => {
    const query = `select from pg_replication_slots where slot_name = '${log.slot}' and active and ${condition}`;
    await expect.poll(async () => failure ?? (await source.sql(query)).length, { interval: 20 }).not.toBe(0);
    if (failure !== undefined) throw failure;
  };
  return {
    /** Resolves with the error that ended the run. */
    ended,
    stop,
    /** Waits until the target has everything that is committed. */
    async caughtUp() {
      await slotHas('true');
      const [[end] = []] = await source.sql(`select pg_logical_emit_message(true, 'test', '')::text`);
      await slotHas(`confirmed_flush_lsn >= '${String(end)}'`);
    },
  };
}
