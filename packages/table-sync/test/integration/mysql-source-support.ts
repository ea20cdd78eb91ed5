import { errorCode } from '@quorate/runtime';
import {
  mysqlTablesSource,
  type MysqlTablesSourceOptions,
  sqlTables,
  startSync,
  type SyncTarget,
} from '@quorate/table-sync';
import type { SqlRow } from '@quorate/sql';
import { type Instance, isolated, withLogin } from '@quorate/testing';
import { createConnection } from 'mysql2/promise';
import { expect, onTestFinished } from 'vitest';
import type { Place } from './sync-support.js';

/** MariaDB, or the MySQL that MYSQLD names, with a log of rows. */
export function logServer(settings: Record<string, string> = {}): Promise<Instance> {
  return isolated('mysql', {
    template: settings['server-id'] === undefined ? 'mysql-source' : `mysql-source-${settings['server-id']}`,
    settings: { 'log-bin': 'log', 'server-id': '1', 'binlog-format': 'ROW', ...settings },
  });
}

export const isMariadb = ({ version }: Instance) => /mariadb/i.test(version);

/** One connection for the running test. It runs statements separated by semicolons, and returns the rows of a single one. */
export async function sessionAt(url: string) {
  const connection = await createConnection({ uri: url, multipleStatements: true, rowsAsArray: true });
  connection.on('error', () => {});
  onTestFinished(() => connection.destroy());
  return async (text: string) => (await connection.query(text))[0] as unknown[][];
}

export interface Source {
  /** The addresses of the owner, and of a user with only the rights that a copy needs. */
  readonly url: string;
  readonly readerUrl: string;
  readonly sql: (text: string) => Promise<unknown[][]>;
}

let databases = 0;

/** A new database, after some statements. */
export async function sourceOn(
  server: Instance,
  statements: string,
  name = `source_${++databases}`,
): Promise<Source> {
  const sql = await sessionAt(server.url);
  await sql(`create database ${name}; use ${name}; create user if not exists reader@'127.0.0.1' identified by 'reader';
    grant select on ${name}.* to reader@'127.0.0.1'; grant replication slave, replication client on *.* to reader@'127.0.0.1'; ${statements}`);
  const url = Object.assign(new URL(server.url), { pathname: `/${name}` }).href;
  return {
    url,
    readerUrl: withLogin(url, 'reader', 'reader'),
    sql,
  };
}

/** Follows tables until `close` or the end of the test. */
export function followMysql(
  { readerUrl }: Pick<Source, 'readerUrl'>,
  copy: Place,
  tables: readonly string[],
  {
    to = sqlTables({ db: copy.db }),
    ...options
  }: Partial<MysqlTablesSourceOptions> & { to?: SyncTarget<SqlRow> } = {},
) {
  const errors: Error[] = [];
  const onError = (error: Error) => void errors.push(error);
  const from = mysqlTablesSource({ connect: () => createConnection(readerUrl), tables, onError, ...options });
  const sync = startSync({ name: 'copy', from, to, onError });
  const close = () => sync.close({ drainMs: 0 });
  onTestFinished(close);
  return {
    close,
    health: () => sync.health(),
    codes: () => errors.map(({ cause }) => errorCode(cause)),
    messages: () => errors.map(({ message }) => message).join('\n'),
  };
}

/** Waits until a query has the same answer on both sides. */
export async function expectEqual(source: Pick<Source, 'sql'>, copy: Place, query: string, timeout = 30_000) {
  const linesOf = async ({ sql }: Pick<Source, 'sql'>) =>
    (await sql(query)).map((row) => row.map(String).join(' ')).sort();
  await expect.poll(() => linesOf(copy), { interval: 20, timeout }).toEqual(await linesOf(source));
}
