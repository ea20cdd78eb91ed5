/** The questions that `sync --prepare` asks a source in MySQL or MariaDB. */
import { errorCode, systemRuntime } from '@quorate/runtime';
import { readCatalog, type TableDefinition } from '../mysql/catalog.js';
import type { SourceConnection } from '../mysql/connection.js';
import { LogStream } from '../mysql/log-stream.js';
import { inspectServer, lacksRights, readEnd, type Server } from '../mysql/server.js';
import { Session } from '../mysql/session.js';
import { TIMEOUT_MS } from '../targets/sql-target.js';
import type { MysqlColumn } from './mysql-ddl.js';

/** The answers. */
export interface Inspection {
  readonly server: Server;
  /** The tables that can be read and have a key. */
  readonly tables: readonly {
    readonly definition: TableDefinition;
    readonly columns: readonly MysqlColumn[];
  }[];
  readonly obstacles: readonly Error[];
  readonly notes: readonly string[];
}

const DAY_SECONDS = 86_400;
const OURS = 'table_schema = ? and table_name = ?';

/** Inspects the server, the tables and the user's rights. */
export async function inspectSource(connect: () => unknown, names: readonly string[]): Promise<Inspection> {
  using session = new Session({ connect, runtime: systemRuntime, timeoutMs: TIMEOUT_MS }, undefined);
  const connection = await session.connect();
  const server = await inspectServer(connection);
  const catalog = await readCatalog(connection, server, server.identity.database === '' ? [] : names);
  const tables = [];
  for (const definition of catalog.followed.filter(({ key }) => key.length > 0))
    tables.push({ definition, columns: await readColumns(connection, definition) });
  const notes = await notesOnLog(connection, server);
  const obstacles = [...server.obstacles, ...catalog.obstacles];
  const denial = lacksRights();
  if (
    !obstacles.some(({ message }) => message === denial.message) &&
    !(await mayReadLog(session, connection, server))
  )
    obstacles.push(denial);
  return { server, tables, obstacles, notes };
}

async function readColumns(connection: SourceConnection, table: TableDefinition): Promise<MysqlColumn[]> {
  const select = (list: string, rest: string): Promise<(string | null)[][]> =>
    connection.query(`select column_name, ${list} from information_schema.${rest}`, [
      table.schema,
      table.name,
    ]);
  const details = await select('collation_name, is_nullable', `columns where ${OURS}`);
  const parts = await select(
    'seq_in_index, sub_part, index_name',
    `statistics where ${OURS} and non_unique = 0`,
  );
  const partsOf = (index: unknown): typeof parts => parts.filter(([, , , one]) => one === index);
  const isKey = (some: typeof parts): boolean =>
    some.length === table.key.length &&
    some.every(
      ([name, , prefix, index]) =>
        (index === 'PRIMARY' || prefix === null) && table.key.some((one) => one.name === name),
    );
  const key = ['PRIMARY', ...parts.map(([, , , index]) => index)].map(partsOf).find(isKey) ?? [];
  return table.columns.map(({ name, quoted, type }) => {
    const [, collation, nullable] = details.find(([one]) => one === name) ?? [];
    const [, place, prefix = null] = key.find(([one]) => one === name) ?? [];
    const inKey = place === undefined ? undefined : { place: Number(place), prefix };
    const isJson =
      type.startsWith('longtext') && !inKey && table.text.includes(`CHECK (json_valid(${quoted}))`);
    return {
      name,
      type: isJson ? 'json' : type,
      collation: collation ?? '',
      isRequired: nullable === 'NO',
      inKey,
    };
  });
}

/** The settings that make a copy read all tables more often than its owner may expect. */
async function notesOnLog(connection: SourceConnection, { isDurable }: Server): Promise<string[]> {
  const found = await connection.query(`show global variables where variable_name in
    ('basedir', 'binlog_expire_logs_seconds', 'expire_logs_days', 'binlog_expire_logs_auto_purge')`);
  const variables = Object.fromEntries(found) as Readonly<Record<string, string | undefined>>;
  const seconds =
    Number(variables['binlog_expire_logs_seconds'] ?? 0) ||
    DAY_SECONDS * Number(variables['expire_logs_days'] ?? 0);
  const notes: string[] = [];
  if (variables['basedir']?.includes('rdsdbbin') === true)
    notes.push(
      'RDS purges the log as soon as it can, and a copy that was stopped then reads all tables again. ' +
        "Run `call mysql.rds_set_configuration('binlog retention hours', 72)` in the source",
    );
  else if (seconds > 0 && seconds < DAY_SECONDS && variables['binlog_expire_logs_auto_purge'] !== 'OFF')
    notes.push(
      `the source keeps its log for ${seconds} seconds, and a copy that was stopped for longer reads all tables again. ` +
        'Raise binlog_expire_logs_seconds',
    );
  if (!isDurable)
    notes.push(
      'after a crash of the source, the copy reads all tables again, unless sync_binlog and innodb_flush_log_at_trx_commit are both 1',
    );
  return notes;
}

/** Only a request for the log shows whether the user has REPLICATION SLAVE, perhaps through a role. The connection is spent afterwards. */
async function mayReadLog(session: Session, connection: SourceConnection, server: Server): Promise<boolean> {
  const start = await readEnd(connection, server);
  // A server without a log has an obstacle for that.
  if (start.file === '') return true;
  try {
    const log = await LogStream.open(
      connection,
      session,
      { isMariadb: server.isMariadb, start },
      () => undefined,
    );
    await log.reach(start);
    return true;
  } catch (error) {
    if (errorCode(error) === lacksRights().code) return false;
    throw error;
  }
}
