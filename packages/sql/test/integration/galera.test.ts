// @tier slow
import { existsSync } from 'node:fs';
import { QuorateError } from '@quorate/runtime';
import { migrate } from '@quorate/sql';
import { HISTORY_SQL } from '@quorate/sql/internal';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { freePorts, isolated } from '@quorate/testing';
import { createPool } from 'mysql2/promise';
import { afterAll, expect, test } from 'vitest';

const PROVIDER = '/usr/lib/galera/libgalera_smm.so';
if (!existsSync(PROVIDER)) {
  throw new QuorateError('SERVICE_UNAVAILABLE', "no galera server: it comes with Debian's mariadb-server");
}

/** The settings of a node of a cluster on this machine. `peer` is the port of a node that is there already. */
async function node(
  peer?: number,
): Promise<{ readonly port: number; readonly settings: Record<string, string> }> {
  const [port = 0, transfer, increments] = await freePorts(3);
  const settings = {
    'server-id': String(port),
    'wsrep-on': 'ON',
    'wsrep-provider': PROVIDER,
    'wsrep-cluster-address': `gcomm://${peer === undefined ? '' : `127.0.0.1:${String(peer)}`}`,
    'wsrep-node-address': `127.0.0.1:${String(port)}`,
    'wsrep-provider-options': `gmcast.listen_addr=tcp://127.0.0.1:${String(port)};ist.recv_addr=127.0.0.1:${String(increments)}`,
    'wsrep-sst-method': 'rsync',
    'wsrep-sst-receive-address': `127.0.0.1:${String(transfer)}`,
    'binlog-format': 'ROW',
    'innodb-autoinc-lock-mode': '2',
  };
  return { port, settings };
}

const one = await node();
const first = await isolated('mysql', { settings: one.settings });
const second = await isolated('mysql', { settings: (await node(one.port)).settings });
const pools = [first, second].map(({ url }) => createPool({ uri: url, connectionLimit: 2 }));
afterAll(async () => {
  for (const pool of pools) await pool.end();
  await second.stop();
  await first.stop();
});

/** A node takes connections before it has caught up, and refuses tables until then. */
async function untilSynced(): Promise<void> {
  for (const pool of pools)
    await expect
      .poll(async () => (await pool.query(`show status like 'wsrep_local_state_comment'`))[0])
      .toMatchObject([{ Value: 'Synced' }]);
}

test('the nodes of a Galera cluster have one history, so a balancer does not look like a fail-over', async () => {
  await untilSynced();
  const text = `select @@global.server_id as id, ${HISTORY_SQL.mysql} as history`;
  const [a, b] = await Promise.all(
    pools.map(async (pool) => (await mysqlDatabase(pool).query(text)).rows[0]),
  );
  expect(a?.['id']).not.toBe(b?.['id']);
  expect(Number(a?.['history'])).toBeGreaterThanOrEqual(2 ** 32);
  expect(b?.['history']).toBe(a?.['history']);
});

test('a server that shares auto_increment with an asynchronous partner keeps a history of its own', async () => {
  await using alone = await isolated('mysql', {
    settings: { 'server-id': '7', 'auto-increment-increment': '2' },
  });
  const pool = createPool(alone.url);
  const { rows } = await mysqlDatabase(pool).query(`select ${HISTORY_SQL.mysql} as history`);
  await pool.end();
  expect(String(rows[0]?.['history'])).toBe('7');
});

test('two nodes of a Galera cluster that migrate at once take turns', async () => {
  await untilSynced();
  await pools[0]?.query('create database app');
  const migrations = [1, 2, 3].map((id) => ({
    id,
    name: `table ${String(id)}`,
    sql: {
      mysql: `create table app.t${String(id)} (n int primary key); insert into app.t${String(id)} values (1);`,
    },
  }));
  const results = await Promise.all(
    pools.map((pool) => migrate(mysqlDatabase(pool), { name: 'app', migrations })),
  );
  expect(results.flatMap(({ applied }) => applied).sort()).toEqual([1, 2, 3]);
});
