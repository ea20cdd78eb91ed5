/** Asks the source who it is, whether its log can be trusted, and how far its commits are. */
import { hash } from 'node:crypto';
import { mysqlErrorNumber } from '@quorate/sql';
import { xidOf } from '../binlog/entries.js';
import { OutboxError } from '../errors.js';
import type { SourceConnection } from './connection.js';
import type { Identity, FileOffset } from './position.js';
import type { CommitProbe } from './timeline.js';

/** The source's facts. */
export interface Server {
  readonly identity: Identity;
  readonly isMariadb: boolean;
  /** Whether it compares the names of tables without their case. */
  readonly foldsNames: boolean;
  /** Whether a crash keeps every commit, both in the log and in the tables. */
  readonly isDurable: boolean;
  /** The statement that shows the end of the log. */
  readonly statusSql: string;
  /** The reasons for which it cannot be followed, each with its cure. */
  readonly obstacles: readonly OutboxError[];
}

type Variables = Readonly<Record<string, string | undefined>>;

const VARIABLES =
  `version server_id server_uuid hostname port datadir lower_case_table_names log_bin binlog_format
  binlog_order_commits binlog_transaction_compression sync_binlog innodb_flush_log_at_trx_commit log_slave_updates
  log_replica_updates gtid_mode gtid_slave_pos gtid_binlog_state wsrep_on binlog_storage_engine`.split(/\s+/);
const ACCESS_DENIED = 1227;
const MAX_LINEAGE = 16;

/** The error for a server that cannot be followed as it is. */
export const unsuitableSource = (why: string): OutboxError => new OutboxError('SOURCE_UNSUITABLE', why);

/** The error for a user who may not read the log. */
export const lacksRights = (): OutboxError =>
  unsuitableSource(
    "the source's user may not read the binary log: run `grant replication slave, replication client on *.* to …`",
  );

/** A text that differs for connections to different servers or databases, as behind a load balancer. */
export async function whereConnected(connection: SourceConnection): Promise<string> {
  return JSON.stringify(
    await connection.query('select @@server_id, @@hostname, @@port, @@datadir, database()'),
  );
}

/** Reads the server's settings. */
export async function inspectServer(connection: SourceConnection): Promise<Server> {
  const names = VARIABLES.map((name) => `'${name}'`).join(', ');
  const found = await connection.query(`show global variables where variable_name in (${names})`);
  const variables = Object.fromEntries(found) as Variables;
  const version = variables['version'] ?? '';
  const isMariadb = /mariadb/i.test(version);
  const [major = 0, minor = 0] = version.split('.').map(Number);
  const hasGtids = !isMariadb && variables['gtid_mode'] === 'ON';
  const [[database, executed] = []] = await connection.query(
    `select database(), ${hasGtids ? '@@global.gtid_executed' : `''`}`,
  );
  const statusSql = isMariadb || major * 100 + minor < 802 ? 'show master status' : 'show binary log status';

  const obstacles = settingObstacles(variables);
  if (isMariadb ? major * 100 + minor < 1006 : major < 8)
    obstacles.push(
      unsuitableSource(`the source has version ${version}: use MySQL 8.0, MariaDB 10.6 or a later one`),
    );
  if (database === null)
    obstacles.push(unsuitableSource("the source's connection URL names no database: add one"));
  try {
    const [[, , included = '', excluded = ''] = []] = await connection.query(statusSql);
    if (included !== '' || excluded !== '')
      obstacles.push(
        unsuitableSource(
          "the source's log leaves out databases, and with them some migrations: remove binlog-do-db and binlog-ignore-db",
        ),
      );
    if (await replicatesUnlogged(connection, variables, isMariadb))
      obstacles.push(
        unsuitableSource(
          'the source is or was a replica, and does not log what it replicates: turn on ' +
            `${isMariadb ? 'log_slave_updates' : 'log_replica_updates'} and restart it, or follow its primary`,
        ),
      );
  } catch (error) {
    if (mysqlErrorNumber(error) !== ACCESS_DENIED) throw error;
    obstacles.push(lacksRights());
  }
  return {
    identity: identityOf(variables, database ?? '', executed ?? '', isMariadb),
    isMariadb,
    foldsNames: variables['lower_case_table_names'] !== '0',
    isDurable: variables['sync_binlog'] === '1' && variables['innodb_flush_log_at_trx_commit'] === '1',
    statusSql,
    obstacles,
  };
}

const UNORDERED = "the source's commits may overtake each other: run `set persist binlog_order_commits = ON`";

/** The settings under which the log cannot be followed, each with its cure. */
export function settingObstacles(variables: Variables): OutboxError[] {
  const { log_bin, binlog_format = '', binlog_order_commits, binlog_transaction_compression } = variables;
  return [
    log_bin !== 'ON' &&
      'the source has no binary log: start it with --log-bin, or follow a watermark instead',
    binlog_format !== 'ROW' &&
      binlog_format !== '' &&
      `the source's binlog_format is ${binlog_format}: set it to ROW, and let the application reconnect`,
    variables['binlog_storage_engine']?.toLowerCase() === 'innodb' &&
      'the source keeps its log in InnoDB, in a format that cannot be read: start it without binlog_storage_engine, or follow a watermark instead',
    binlog_order_commits === 'OFF' && UNORDERED,
    binlog_transaction_compression === 'ON' &&
      "the source's log is compressed: run `set persist binlog_transaction_compression = OFF`, and let the application reconnect",
  ].flatMap((why) => (why === false ? [] : [unsuitableSource(why)]));
}

/** MariaDB denies `show replica status` to our rights. */
async function replicatesUnlogged(
  connection: SourceConnection,
  variables: Variables,
  isMariadb: boolean,
): Promise<boolean> {
  if ((variables['log_replica_updates'] ?? variables['log_slave_updates']) === 'ON') return false;
  if (!isMariadb) return (await connection.query('show replica status')).length > 0;
  const [[, running = '0'] = []] = await connection.query(`show global status like 'Slaves_running'`);
  return running !== '0' || (variables['gtid_slave_pos'] ?? '') !== '' || variables['wsrep_on'] === 'ON';
}

function identityOf(variables: Variables, database: string, executed: string, isMariadb: boolean): Identity {
  const {
    server_id = '',
    server_uuid = '',
    hostname,
    port,
    datadir,
    gtid_binlog_state,
    gtid_slave_pos,
  } = variables;
  const origins = isMariadb
    ? [gtid_binlog_state, gtid_slave_pos].join().match(/(?<=\d-)\d+(?=-\d)/g)
    : executed.match(/[\da-f-]{36}(?=:)/g);
  const lineage = [...new Set(origins)].slice(0, MAX_LINEAGE);
  if (!isMariadb) return { database, server: server_uuid, lineage };
  const machine = hash('sha256', JSON.stringify([hostname, port, datadir])).slice(0, 16);
  return { database, server: server_id, machine, lineage };
}

/** The end of the log. No snapshot that has begun sees a transaction after it. */
export async function readEnd(connection: SourceConnection, { statusSql }: Server): Promise<FileOffset> {
  const [[file, offset] = []] = await connection.query(statusSql);
  return { file: file ?? '', offset: Number(offset) };
}

/** Asks which commits are complete. The order of the statements matters, and the connection must be outside of a snapshot. */
export async function probeCommits(connection: SourceConnection, server: Server): Promise<CommitProbe> {
  if (server.isMariadb) {
    const status = Object.fromEntries(
      await connection.query(`show status like 'Binlog\\_snapshot\\_%'`),
    ) as Variables;
    const place = {
      file: status['Binlog_snapshot_file'] ?? '',
      offset: Number(status['Binlog_snapshot_position']),
    };
    return { place, prepared: await preparedBranches(connection) };
  }
  const place = await readEnd(connection, server);
  const [[mode, owned, isOrdered] = []] = await connection.query(
    'select @@global.gtid_mode, @@global.gtid_owned, @@global.binlog_order_commits',
  );
  if (isOrdered !== '1') throw unsuitableSource(UNORDERED);
  // Each owned GTID ends with the number of its thread.
  let committing = owned?.match(/#/g)?.length ?? 0;
  if (mode !== 'ON') {
    const [[, anonymous] = []] = await connection.query(
      `show global status like 'Ongoing_anonymous_transaction_count'`,
    );
    committing += Number(anonymous ?? Infinity);
  }
  return { place, committing };
}

async function preparedBranches(connection: SourceConnection): Promise<string[]> {
  // In this format, an id is in hexadecimal unless it has only plain characters.
  const bytesOf = (hex: string | undefined, text = ''): Buffer =>
    hex === undefined ? Buffer.from(text, 'latin1') : Buffer.from(hex, 'hex');
  return (await connection.query(`xa recover format = 'SQL'`)).map(([format, , , id]) => {
    const [, gtridHex, gtrid, bqualHex, bqual] =
      /^(?:X'(\w*)'|'([^']*)')(?:,(?:X'(\w*)'|'([^']*)'))?/.exec(id ?? '') ?? [];
    return xidOf(Number(format), bytesOf(gtridHex, gtrid), bytesOf(bqualHex, bqual));
  });
}
