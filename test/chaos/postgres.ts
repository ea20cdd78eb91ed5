// PostgreSQL with a streaming standby, and PgBouncer.
import { execFileSync, spawnSync } from 'node:child_process';
import { statSync } from 'node:fs';
import { type Instance, isolated, startStandby } from '@quorate/testing';
import pg from 'pg';
import type { Engine, Pooler, Row } from './engine.js';
import { pause, until } from './waiting.js';

export async function query(url: string, statements: readonly string[]): Promise<Row[]> {
  const client = new pg.Client({ connectionString: url }).on('error', () => undefined);
  await client.connect();
  try {
    let rows: Row[] = [];
    for (const statement of statements) ({ rows } = await client.query<Row>(statement));
    return rows;
  } finally {
    await client.end();
  }
}

const sql: Engine['sql'] = (server, ...statements) => query(new URL('/bank', server.url).href, statements);
const urlAt: Engine['urlAt'] = (port) => `postgres://bank@127.0.0.1:${port}/bank`;

async function set(server: Instance, name: string, value: string): Promise<void> {
  await sql(server, `alter system set ${name} = '${value}'`, 'select pg_reload_conf()');
}

function untilRow(server: Instance, what: string, select: string): Promise<void> {
  return until(what, async () => (await sql(server, select)).length > 0);
}

/** Starts the pooler again if it ends by itself, as systemd would. A cancel request can crash PgBouncer 1.18. */
function supervised(pooler: Instance): Pooler {
  const state = { isKilled: false, isStopped: false };
  let restarted = Promise.resolve();
  const watch = async (): Promise<void> => {
    while (!state.isStopped) {
      await pause(200);
      if (state.isKilled || pooler.isRunning) continue;
      restarted = pooler.log().then((log) => {
        console.log(`PgBouncer ended by itself, and is started again: ${log.split('\n').at(-1) ?? ''}`);
        return pooler.restart();
      });
      await restarted;
    }
  };
  const watching = watch();
  return {
    port: pooler.port,
    async kill() {
      state.isKilled = true;
      await restarted;
      if (pooler.isRunning) await pooler.kill();
      return () => pooler.restart().then(() => void (state.isKilled = false));
    },
    async [Symbol.asyncDispose]() {
      state.isStopped = true;
      await watching;
      await pooler.stop();
    },
  };
}

export const postgres: Engine = {
  serial: 'bigserial',
  asBank: ['set role bank'],
  urlAt,
  sql,
  async startPrimary() {
    // With PostgreSQL's own default, relays are notified of commits.
    const server = await isolated('postgres', {
      template: 'chaos',
      settings: { max_prepared_transactions: '0' },
    });
    await query(server.url, ['create role bank login', 'create database bank owner bank']);
    await set(server, 'wal_retrieve_retry_interval', '200ms');
    return server;
  },
  startStandby,
  async startPooler(port, mode, replicas) {
    const size = mode === 'session' ? 10 * replicas : 12;
    const settings = {
      upstream: urlAt(port),
      pool_mode: mode,
      default_pool_size: String(size),
      server_login_retry: '1',
    };
    return supervised(await isolated('pgbouncer', { settings }));
  },
  async catchUp(primary, standby) {
    const [position] = await sql(primary, 'select pg_current_wal_flush_lsn() as lsn');
    const select = `select where pg_last_wal_replay_lsn() >= '${String(position?.['lsn'])}'`;
    await untilRow(standby, 'the standby has caught up', select);
  },
  async makeSynchronous(primary) {
    await set(primary, 'synchronous_standby_names', '*');
    await untilRow(primary, 'commits wait', `select from pg_stat_replication where sync_state = 'sync'`);
  },
  async slowCommits(primary, standby, delayMs) {
    await set(standby, 'recovery_min_apply_delay', String(delayMs));
    await set(primary, 'synchronous_commit', 'remote_apply');
    await postgres.makeSynchronous(primary, standby);
    return async () => {
      await set(primary, 'synchronous_standby_names', '');
      await set(primary, 'synchronous_commit', 'on');
      await set(standby, 'recovery_min_apply_delay', '0');
    };
  },
  async detach(standby) {
    await set(standby, 'primary_conninfo', '');
    await untilRow(
      standby,
      'the standby is detached',
      'select where not exists (select from pg_stat_wal_receiver)',
    );
  },
  async promote(standby) {
    await sql(standby, 'select pg_promote(false)');
    await untilRow(standby, 'the standby is promoted', 'select where not pg_is_in_recovery()');
  },
  async limitConnections(primary, limit) {
    await sql(
      primary,
      `alter role bank connection limit ${limit}`,
      `select pg_terminate_backend(pid) from pg_stat_activity where usename = 'bank'`,
    );
    return () => sql(primary, 'alter role bank connection limit -1');
  },
  async makeReadOnly(primary) {
    await set(primary, 'default_transaction_read_only', 'on');
    return () => set(primary, 'default_transaction_read_only', 'off');
  },
  // With a limit on the size of files, the kernel refuses the server's writes. As with a full disk under its log, it
  // panics at the next commit, and cannot recover until there is room again.
  async fillDisk(primary) {
    const { uid, gid } = statSync(`/proc/${primary.pid}`);
    const limit = (pid: unknown): string[] => ['--fsize=0', '--core=0', `--pid=${String(pid)}`];
    const processes = await sql(primary, 'select pid from pg_stat_activity');
    execFileSync('prlimit', limit(primary.pid), { uid, gid });
    // Some of these have ended meanwhile.
    for (const { pid } of processes) spawnSync('prlimit', limit(pid), { uid, gid });
    return () => primary.restart();
  },
};
