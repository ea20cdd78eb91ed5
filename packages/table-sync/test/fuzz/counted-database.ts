// A new database whose server counts what the copy asks of it.
import { syncSchema } from '@quorate/table-sync';
import { migrate, type SqlDatabase } from '@quorate/sql';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { pgDatabase } from '@quorate/sql/pg';
import { countedMysql, countedPostgres } from '@quorate/testing';

export interface Cost {
  readonly statements: number;
  /** Rows and index entries. */
  readonly reads: number;
}

/** It has one connection. Disposing it drops the database. */
export interface CountedDatabase extends AsyncDisposable {
  readonly url: string;
  readonly db: SqlDatabase;
  /** Runs statements through the bare driver, and returns the rows of the last as sorted lines. */
  readonly run: (...statements: string[]) => Promise<string[]>;
  readonly costOf: (work: () => Promise<unknown>) => Promise<Cost>;
}

function connect(url: string) {
  if (url.startsWith('mysql')) {
    const counted = countedMysql(url);
    const rows = async (text: string) =>
      [(await counted.client.query(text))[0]].flat() as Record<string, unknown>[];
    const sent = async () => Number((await rows(`show session status like 'Questions'`))[0]?.['Value']);
    return { counted, db: mysqlDatabase(counted.client), rows, sent };
  }
  const counted = countedPostgres(url);
  let count = 0;
  counted.client.on('connect', (client) => client.connection.on('readyForQuery', () => count++));
  const rows = async (text: string) => (await counted.client.query<Record<string, unknown>>(text)).rows;
  return { counted, db: pgDatabase(counted.client), rows, sent: () => Promise.resolve(count) };
}

let databases = 0;

export async function countedDatabase(server: { readonly url: string }): Promise<CountedDatabase> {
  const name = `counted_${++databases}`;
  const admin = connect(server.url);
  await admin.rows(`create database ${name}`);
  const url = Object.assign(new URL(server.url), { pathname: `/${name}` }).href;
  const { counted, db, rows, sent } = connect(url);
  await migrate(db, syncSchema);
  await rows(db.dialect === 'mysql' ? `set time_zone = '+00:00'` : `set timezone = 'UTC'`);
  return {
    url,
    db,
    async run(...statements) {
      let last: Record<string, unknown>[] = [];
      for (const statement of statements) last = await rows(statement);
      return last.map((row) => Object.values(row).join()).sort();
    },
    async costOf(work) {
      const before = await sent();
      const reads = await counted.readsOf(work);
      return { reads, statements: (await sent()) - before };
    },
    async [Symbol.asyncDispose]() {
      await counted[Symbol.asyncDispose]();
      if (db.dialect === 'postgres')
        await admin.rows(
          `select pg_terminate_backend(pid, 60000) from pg_stat_activity where datname = '${name}'`,
        );
      await admin.rows(`drop database ${name}`);
      await admin.counted[Symbol.asyncDispose]();
    },
  };
}
