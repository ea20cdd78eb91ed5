// @tier night
import { spawn } from 'node:child_process';
import { chmodSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { cuttingRelay, type Instance, isolated } from '@quorate/testing';
import { Authority } from '@quorate/testing/certificates';
import { createConnection as connectWithOldest } from 'mysql2-oldest/promise';
import { createConnection } from 'mysql2/promise';
import { afterAll, expect, it, onTestFinished, vi } from 'vitest';
import {
  expectEqual,
  followMysql,
  isMariadb,
  logServer,
  sessionAt,
  sourceOn,
} from './mysql-source-support.js';
import { postgresOn } from './sync-support.js';

vi.setConfig({ testTimeout: 600_000 });
const postgres = await isolated('postgres');
afterAll(() => postgres.stop());

const ITEM = 'create table item (id int primary key, n int)';
const ITEMS = 'select id, n from item';
const DURABLE = { 'sync-binlog': '1', 'innodb-flush-log-at-trx-commit': '1' };

async function ownServer(settings: Record<string, string> = {}) {
  const server = await logServer(settings);
  onTestFinished(() => server.stop());
  return server;
}

async function pairOn(server: Instance, name?: string) {
  const source = await sourceOn(server, `${ITEM}; insert into item values (1, 1), (2, 2)`, name);
  const copy = await postgresOn(postgres);
  await copy.sql(ITEM);
  return { source, copy };
}

it.each([
  ['a crash of a durable source', DURABLE, 'kill', false],
  ['a crash of a source that may lose commits', { 'sync-binlog': '0' }, 'kill', true],
  ['an orderly restart of such a source', { 'sync-binlog': '0' }, 'shutDown', false],
] as const)('goes on after %s', async (_, settings, how, reloads) => {
  const server = await ownServer(settings);
  const { source, copy } = await pairOn(server);
  const run = followMysql(source, copy, ['item']);
  await expect.poll(() => run.health().tables?.[0]?.state, { timeout: 30_000 }).toBe('streaming');
  await server[how]();
  await server.restart();
  const sql = await sessionAt(source.url);
  await sql('delete from item where id = 1');
  await expectEqual({ sql }, copy, ITEMS);
  expect(run.codes().includes('COPY_OUTDATED')).toBe(reloads);
});

it('takes over from a process that has vanished', async () => {
  const { source, copy } = await pairOn(await ownServer());
  const relay = await cuttingRelay(source.readerUrl);
  onTestFinished(() => relay.close());
  const first = followMysql({ readerUrl: relay.url }, copy, ['item'], { timeoutMs: 3_000 });
  await expectEqual(source, copy, ITEMS);
  followMysql(source, copy, ['item']);
  await relay.vanish();
  await source.sql('update item set n = 9');
  await expectEqual(source, copy, ITEMS);
  await expect.poll(first.codes, { timeout: 20_000 }).toContain('DEADLINE_EXCEEDED');
  expect(first.health().status).not.toBe('working');
});

it('refuses a stranger that has a database of the same name', async () => {
  const { source, copy } = await pairOn(await ownServer(), 'shop');
  const first = followMysql(source, copy, ['item']);
  await expect.poll(() => first.health().tables?.[0]?.state, { timeout: 30_000 }).toBe('streaming');
  await first.close();
  // Without a template, MySQL makes a new uuid. MariaDB has the same server_id.
  const other = await isolated('mysql', {
    settings: { 'log-bin': 'log', 'server-id': '1', 'binlog-format': 'ROW' },
  });
  onTestFinished(() => other.stop());
  const run = followMysql(await sourceOn(other, ITEM, 'shop'), copy, ['item']);
  await expect.poll(run.codes, { timeout: 30_000 }).toContain('SOURCE_CHANGED');
  await expectEqual(source, copy, ITEMS);
});

it('follows a promoted replica that lagged, and refuses one that does not log', async () => {
  const probe = await ownServer();
  const gtids = isMariadb(probe) ? {} : { 'gtid-mode': 'ON', 'enforce-gtid-consistency': 'ON' };
  await probe.stop();
  const primary = await ownServer({ ...gtids, 'server-id': '2' });
  const replicaOf = async (settings: Record<string, string>) => {
    const replica = await ownServer({ ...gtids, ...settings });
    const sql = await sessionAt(replica.url);
    await sql(
      isMariadb(replica)
        ? `change master to master_host = '127.0.0.1', master_port = ${primary.port}, master_user = 'root', master_use_gtid = slave_pos; start replica`
        : `change replication source to source_host = '127.0.0.1', source_port = ${primary.port}, source_user = 'root', source_auto_position = 1; start replica`,
    );
    await expect.poll(() => sql('select count(*) from shop.item'), { timeout: 30_000 }).toEqual([[2]]);
    await sql('use shop');
    return { sql, readerUrl: Object.assign(new URL(source.readerUrl), { port: replica.port }).href };
  };
  const { source, copy } = await pairOn(primary, 'shop');
  const silent = followMysql(await replicaOf({ 'server-id': '3', 'log-slave-updates': 'OFF' }), copy, [
    'item',
  ]);
  await expect.poll(silent.messages, { timeout: 30_000 }).toMatch(/SOURCE_UNSUITABLE.*does not log/);
  await silent.close();

  const replica = await replicaOf({ 'server-id': '4', 'log-slave-updates': 'ON' });
  const first = followMysql(source, copy, ['item']);
  await replica.sql('stop replica');
  await source.sql('insert into item values (3, 3)');
  await expectEqual(source, copy, ITEMS);
  await expect.poll(() => first.health().tables?.[0]?.state).toBe('streaming');
  await first.close();
  await replica.sql('insert into item values (4, 4)');
  const second = followMysql(replica, copy, ['item']);
  await expectEqual(replica, copy, ITEMS);
  expect(second.messages()).toMatch(/another server has taken the place/);
});

it('reads the log over TLS', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'quorate-tls-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  chmodSync(folder, 0o755);
  const authority = await Authority.create('test');
  const identity = await authority.issue({ type: 'dns', value: 'localhost' });
  for (const name of ['cert', 'key'] as const) writeFileSync(join(folder, name), identity[name]);
  const { source, copy } = await pairOn(
    await ownServer({ 'ssl-cert': join(folder, 'cert'), 'ssl-key': join(folder, 'key') }),
  );
  await source.sql(`alter user reader@'127.0.0.1' require ssl`);
  const connect = () => createConnection({ uri: source.readerUrl, ssl: { ca: authority.pem } });
  const run = followMysql(source, copy, ['item'], { connect });
  await expectEqual(source, copy, ITEMS);
  await source.sql('update item set n = 9');
  await expectEqual(source, copy, ITEMS);
  expect(run.codes()).toEqual([]);

  await run.close();
  // This version names its host in the handshake, where Node refuses an IP address.
  const uri = source.readerUrl.replace('127.0.0.1', 'localhost');
  const old = followMysql(source, copy, ['item'], {
    connect: () => connectWithOldest({ uri, ssl: { ca: authority.pem } }),
  });
  await expect.poll(old.messages).toMatch(/INVALID_OPTION.*mysql2 3\.14\.4 or later/);
});

it('copies transactions of a million rows with a heap of 256 MB', async () => {
  const source = await sourceOn(
    await ownServer({ 'innodb-buffer-pool-size': '512M' }),
    `create table item (id int primary key, n int, note varchar(200)); insert into item values (0, 0, '');
     create table digit (d int); insert into digit values (0), (1), (2), (3), (4), (5), (6), (7), (8), (9)`,
  );
  const copy = await postgresOn(postgres);
  await copy.sql('create table item (id int primary key, n int, note text)');
  const program = join(import.meta.dirname, '../../bin/quorate-tables.mjs');
  const flags = ['--max-old-space-size=256', '--conditions=@quorate/source', '--import', 'tsx'];
  const sync = [
    'sync',
    '--from',
    source.readerUrl,
    '--to',
    copy.url,
    '--follow',
    'large',
    '--tables',
    'item',
  ];
  const child = spawn(process.execPath, [...flags, program, ...sync], {
    stdio: ['ignore', 'ignore', 'inherit'],
  });
  onTestFinished(() => void child.kill('SIGKILL'));
  const isEqual = async () => {
    const totals = 'select count(*), coalesce(sum(n), 0) from item';
    const expected = (await source.sql(totals)).flat().map(String);
    const read = async () =>
      child.signalCode ?? child.exitCode ?? (await copy.sql(totals)).flat().map(String);
    await expect.poll(read, { interval: 1_000, timeout: 180_000 }).toEqual(expected);
  };
  await isEqual();
  const digits = ['a', 'b', 'c', 'd', 'e', 'f'];
  const id = digits.map((name, place) => `${name}.d * ${10 ** place}`).join(' + ');
  await source.sql(
    `insert into item select 1 + ${id}, 1, repeat('x', 100) from ${digits.map((name) => `digit ${name}`).join(', ')}`,
  );
  await isEqual();
  // These keys are just few enough to be kept.
  await source.sql('update item set n = 2 where id <= 600000');
  await isEqual();
  await source.sql('delete from item where id > 0');
  await isEqual();
});
