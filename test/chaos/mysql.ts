// MariaDB, or the MySQL that MYSQLD names, with a replica that follows the binary log. A TCP proxy stands for the pooler.
import { type Instance, isolated } from '@quorate/testing';
import { createConnection } from 'mysql2/promise';
import type { Engine, Row } from './engine.js';
import { startProxy } from './proxy.js';
import { until } from './waiting.js';

const USER = `'bank'@'127.0.0.1'`;
const TABLE_IS_FULL = 1114;
const NO_SUCH_CONNECTION = 1094;

let lastServerId = 0;

async function query(url: string, statements: readonly string[]): Promise<Row[]> {
  const connection = await createConnection(url);
  try {
    let rows: unknown;
    for (const statement of statements) [rows] = await connection.query(statement);
    return Array.isArray(rows) ? rows : [];
  } finally {
    await connection.end();
  }
}

const admin = (server: Instance, ...statements: string[]): Promise<Row[]> => query(server.url, statements);
const sql: Engine['sql'] = (server, ...statements) => admin(server, 'use bank', ...statements);
const isMariadb = (server: Instance): boolean => server.version.includes('MariaDB');

/** Runs a statement about replication. It is written in MySQL's words, and MariaDB has the older ones. */
async function replication(server: Instance, statement: string): Promise<Row> {
  const inOlderWords = statement
    .replace('replication source', 'master')
    .replace('binary log status', 'master status')
    .replaceAll('source_', 'master_')
    .replace('sync_replica', 'sync_slave');
  const [row = {}] = await admin(server, isMariadb(server) ? inOlderWords : statement);
  return row;
}

function unless(errno: number): (error: unknown) => false {
  return (error) => {
    if ((error as { errno?: number }).errno !== errno) throw error;
    return false;
  };
}

async function startServer(): Promise<Instance> {
  const server = await isolated('mysql', {
    template: 'chaos',
    settings: {
      'server-id': String(++lastServerId),
      'log-bin': 'binlog',
      'relay-log': 'relay',
      'binlog-format': 'row',
      // A promoted replica has the whole history for the next one.
      'log-slave-updates': 'on',
      // All tables share one file of a limited size, which is the disk that can be filled.
      'innodb-file-per-table': 'off',
      'innodb-data-file-path': 'ibdata1:12M:autoextend:max:48M',
      // Undo logs lie elsewhere, or not even the ballast could be dropped. MySQL keeps them apart in any case.
      'loose-innodb-undo-tablespaces': '2',
    },
  });
  if (!isMariadb(server))
    for (const side of ['source', 'replica'])
      await admin(server, `install plugin rpl_semi_sync_${side} soname 'semisync_${side}.so'`);
  await admin(server, isMariadb(server) ? 'reset master' : 'reset binary logs and gtids');
  return server;
}

async function applyUpTo(standby: Instance, file: unknown, position: unknown): Promise<void> {
  const select = `select source_pos_wait('${String(file)}', ${String(position)}, 120) as events`;
  const { events } = await replication(standby, select);
  if (events === null || Number(events) < 0)
    throw new Error(
      `the replica is stuck: ${JSON.stringify(await replication(standby, 'show replica status'))}`,
    );
}

export const mysql: Engine = {
  serial: 'bigint auto_increment',
  asBank: [],
  urlAt: (port) => `mysql://bank@127.0.0.1:${port}/bank`,
  sql,
  async startPrimary() {
    const server = await startServer();
    await admin(server, 'create database bank', `create user ${USER}`, `grant all on bank.* to ${USER}`);
    return server;
  },
  async startStandby(primary) {
    const standby = await startServer();
    await replication(standby, 'set global rpl_semi_sync_replica_enabled = on');
    await replication(
      standby,
      `change replication source to source_host = '127.0.0.1', source_port = ${primary.port}, source_user = 'root',
        source_log_file = 'binlog.000001', source_log_pos = 4`,
    );
    await replication(standby, 'start replica');
    return standby;
  },
  async startPooler(port) {
    const proxy = await startProxy(port);
    return {
      ...proxy,
      kill() {
        proxy.leadTo(undefined);
        return Promise.resolve(() => proxy.leadTo(port));
      },
    };
  },
  async catchUp(primary, standby) {
    const { File, Position } = await replication(primary, 'show binary log status');
    await applyUpTo(standby, File, Position);
  },
  async makeSynchronous(primary) {
    // Nobody sees a commit before the replica has it, and the primary never gives up waiting.
    for (const setting of [`wait_point = 'AFTER_SYNC'`, 'timeout = 3600000', 'enabled = on'])
      await replication(primary, `set global rpl_semi_sync_source_${setting}`);
    await until('commits wait', async () => {
      // A replica that has been silent so far is noticed with the next commit.
      await sql(primary, 'update heartbeat set beat = beat + 1');
      const { Value } = await replication(primary, `show global status like 'rpl_semi_sync_source_yes_tx'`);
      return Number(Value) > 0;
    });
  },
  async slowCommits(primary, _, delayMs) {
    const isMaria = (await sql(primary, `show variables like 'binlog_commit_wait_count'`)).length > 0;
    if (isMaria) await sql(primary, 'set global binlog_commit_wait_count = 1000');
    const delay = isMaria ? 'binlog_commit_wait_usec' : 'binlog_group_commit_sync_delay';
    await sql(primary, `set global ${delay} = ${delayMs * 1_000}`);
    return () => sql(primary, `set global ${delay} = 0`);
  },
  async detach(standby) {
    await replication(standby, 'stop replica io_thread');
  },
  async promote(standby) {
    await replication(standby, 'stop replica io_thread');
    // The log may end within a transaction, so the position that was received may never be reached.
    await until('the replica has applied its log', async () => {
      const status = await replication(standby, 'show replica status');
      return String(status['Slave_SQL_Running_State'] ?? status['Replica_SQL_Running_State']).includes(
        'has read all relay log',
      );
    });
    await admin(standby, 'stop replica', 'reset replica all');
  },
  async limitConnections(primary, limit) {
    const allow = (count: number): Promise<unknown> =>
      admin(primary, `alter user ${USER} with max_user_connections ${count}`);
    await allow(limit);
    for (const { id } of await admin(
      primary,
      `select id as id from information_schema.processlist where user = 'bank'`,
    ))
      await admin(primary, `kill ${String(id)}`).catch(unless(NO_SUCH_CONNECTION));
    return () => allow(0);
  },
  async makeReadOnly(primary) {
    await admin(primary, 'set global read_only = on');
    return () => admin(primary, 'set global read_only = off');
  },
  // Ballast takes all free pages, so statements fail as soon as they need a new one. The replica gets none of it.
  async fillDisk(primary) {
    const unlogged = (statement: string): Promise<unknown> => sql(primary, 'set sql_log_bin = 0', statement);
    // Each row fits into a page: MariaDB 10.11 crashes when it runs out of room in the middle of a longer value.
    await unlogged('create table ballast (n bigint auto_increment primary key, weight varbinary(7000))');
    for (const rows of [500, 20, 1]) {
      const insert = `insert into ballast (weight) values ${Array(rows).fill(`(repeat('x', 7000))`).join(', ')}`;
      while (await unlogged(insert).catch(unless(TABLE_IS_FULL)));
    }
    return () => unlogged('drop table ballast');
  },
};
