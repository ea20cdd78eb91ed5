// @tier slow
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { freshDatabase, isolated, service } from '@quorate/testing';
import { Redis } from 'ioredis';
import { createPool } from 'mysql2/promise';
import pg from 'pg';
import { quorate, saga } from 'quorate';
import { main } from 'quorate/cli';
import { createOutbox, discardDead, findMessages, listDead, redrive } from 'quorate/outbox-and-event-sync';
import { deferred } from 'quorate/runtime';
import { inSchema } from 'quorate/sql';
import { afterEach, describe, expect, it, onTestFinished, vi } from 'vitest';
// The command loads these late. Loaded here, they do not count against the time of a test.
import '../../src/commands/doctor.js';
import '../../src/commands/migrate.js';

async function cli(...args: string[]) {
  const lines: string[] = [];
  const output = { out: (line: string) => lines.push(line), error: (line: string) => lines.push(line) };
  const code = await main(args, { program: '', version: '1.2.3', output });
  return { code, text: lines.join('\n') };
}
const json = async (...args: string[]): Promise<unknown> => JSON.parse((await cli(...args, '--json')).text);

/** The doctor fails a PostgreSQL on which anybody has left a prepared transaction, as other tests do on the shared one. */
async function ownPostgres() {
  const server = await isolated('postgres');
  return { url: server.url, drop: () => server.stop() };
}

async function database(kind: 'postgres' | 'mysql', { isHealthy = false } = {}) {
  const fresh = await (isHealthy && kind === 'postgres' ? ownPostgres() : freshDatabase(kind));
  const pool =
    kind === 'postgres'
      ? new pg.Pool({ connectionString: fresh.url }).on('error', () => undefined)
      : createPool({ uri: fresh.url, multipleStatements: true });
  onTestFinished(async () => {
    await pool.end();
    await fresh.drop();
  });
  vi.stubEnv('DATABASE_URL', fresh.url);
  return { ...fresh, pool, run: (text: string) => (pool as pg.Pool).query(text) };
}

afterEach(() => vi.unstubAllEnvs());

describe.each(['postgres', 'mysql'] as const)('a service on %s', (kind) => {
  it('is told of a dropped table and index by its start, by migrate and by the doctor', async () => {
    const { pool, run } = await database(kind);
    const every = `locks,outbox,inbox,sagas,barrier,idempotency,sync,decisions,followers,log,replication`;
    expect(
      await cli('migrate', '--part', kind === 'postgres' ? `${every},queue,config` : every),
    ).toMatchObject({ code: 0 });
    await run('drop table outbox_scheduled');
    await run(`drop index inbox_seen_age${kind === 'mysql' ? ' on inbox_seen' : ''}`);
    const text = expect.stringContaining(': the table outbox_scheduled, the index inbox_seen_age') as string;
    for (const command of ['migrate', 'doctor']) expect(await cli(command)).toEqual({ code: 1, text });
    const errors: string[] = [];
    await (await quorate({ db: pool, start: false, onError: ({ message }) => errors.push(message) })).close();
    expect(errors).toEqual([text]);
  });

  it('migrates after an index was dropped and names it, unless that index keeps rows unique', async () => {
    const { run } = await database(kind);
    await cli('migrate');
    await run(`drop index tx_barrier_created${kind === 'mysql' ? ' on tx_barrier' : ''}`);
    const { code, text } = await cli('migrate', '--json');
    expect(code).toBe(0);
    const { barrier, outbox } = JSON.parse(text);
    expect([barrier, outbox]).toEqual([
      { applied: [], missingIndexes: ['tx_barrier_created'] },
      { applied: [] },
    ]);
    if (kind === 'postgres') return;
    await run('drop index saga_instance_dedupe on saga_instance');
    expect(await cli('migrate')).toEqual({
      code: 1,
      text: expect.stringContaining('the index saga_instance_dedupe') as string,
    });
  });

  it('makes an outbox with --partitions, and keeps their number', async () => {
    await database(kind);
    expect(await cli('migrate', '--part', 'outbox', '--partitions', '40')).toMatchObject({ code: 0 });
    expect(await json('migrate', '--part', 'outbox')).toEqual({ outbox: { applied: [] } });
    expect((await cli('migrate', '--partitions', '16')).text).toContain(
      '--partitions must be left out or 40',
    );
  });

  it('runs in its schema on printed migrations, and the commands see it', async () => {
    const { pool, run } = await database(kind, { isHealthy: true });
    vi.stubEnv('QUORATE_SCHEMA', 'billing');
    const before = await cli('doctor');
    expect(before.code).toBe(1);
    expect(before.text).toMatch(/fail +tables.*outbox from 1.*\n.*quorate migrate/);
    expect(before.text.match(/^fail/gm)).toHaveLength(1);

    const { text } = await cli('migrate', '--print');
    expect(text).not.toMatch(/^commit;/m);
    await run(text);
    expect(await json('migrate')).toMatchObject({ locks: { applied: [] }, outbox: { applied: [] } });
    expect(await cli('doctor', '--json')).toMatchObject({
      code: 0,
      text: expect.stringMatching(/"tables":\{"status":"ok"/) as string,
    });

    const handled = deferred<unknown>();
    const order = saga('order').step('announce', {
      run: () => q.db.transaction((tx) => q.outbox.publish(tx, { topic: 'ordered', payload: 7 })),
      compensate: 'none',
    });
    // A service that takes no idempotency keys starts and prunes without their table.
    await run(`drop table billing${kind === 'postgres' ? '.' : '_'}quorate_idempotency_key`);
    await using q = await quorate({
      db: pool,
      schema: 'billing',
      migrate: false,
      sagas: [order],
      events: { ordered: ({ payload }) => q.locks.using('order', () => handled.resolve(payload)) },
    });
    const { id } = await q.coordinator.begin(order, { input: {} });
    expect(await handled.promise).toBe(7);
    await q.coordinator.wait(id);
    expect(await q.prune()).toEqual({ sagas: 0, inbox: 0, locks: 0, barrier: 0 });
    expect(await json('saga', 'list', '--status', 'completed')).toMatchObject({
      [id]: { status: 'completed' },
    });
    expect(await json('saga', 'show', '--id', id)).toMatchObject({
      id,
      steps: { announce: { state: 'done' } },
    });
    expect(await json('outbox', 'status')).toMatchObject({
      relays: expect.any(String) as string,
      relayList: [expect.any(String)],
      unhandledTopicList: [],
    });
    expect(await json('outbox', 'list', '--status', 'dead', '--text', '7')).toEqual({});
    for (const part of ['saga', 'outbox'])
      expect(await cli(part, 'list', '--status', 'stuk')).toMatchObject({
        code: 1,
        text: expect.stringMatching(/stuk/) as string,
      });

    for (const command of [
      ['outbox', 'status'],
      ['outbox', 'list'],
      ['saga', 'list'],
    ])
      expect(await json(...command, '--schema', 'biling')).toMatchObject({
        code: 'SCHEMA_MISSING',
        message: expect.stringMatching(/"biling", but .*"billing".*--schema/) as string,
      });
    const [wrong, outbox] = [inSchema(q.db, 'biling'), createOutbox()];
    for (const call of [
      () => wrong.transaction((tx) => outbox.publish(tx, { topic: 'ordered', payload: 8 })),
      () => outbox.status(wrong),
      () => findMessages(wrong),
      () => listDead(wrong),
      () => redrive(wrong, ['a']),
      () => discardDead(wrong, ['a']),
    ])
      await expect(call()).rejects.toThrow(/outboxSchema.*check the option schema/);
  });
});

it('finds the grants that a role lacks, and names the command that prints them', async () => {
  const { url, run } = await database('postgres', { isHealthy: true });
  const name = 'service';
  await cli('migrate', '--schema', 'billing');
  await run(`create role ${name} login password 'test'`);
  const asService = Object.assign(new URL(url), { username: name, password: 'test' }).href;
  const doctor = () => cli('doctor', '--database', asService, '--schema', 'billing');
  expect((await doctor()).text).toMatch(
    /fail +tables.*\n.*--print-grants.*\nfail +grants.*\n.*--print-grants/,
  );
  await run(`grant usage on schema billing to ${name}; grant select on billing.quorate_migration to ${name}`);
  const [, command = ''] =
    /fail +grants.*outbox_message.*\n.*: quorate (.*)/.exec((await doctor()).text) ?? [];
  await run((await cli(...command.split(' '))).text);
  expect((await doctor()).code).toBe(0);
  expect(await json('doctor', '--redis', await service('redis'))).toMatchObject({
    eviction: { status: 'ok' },
  });
});

it('finds each privilege that a role of MySQL lacks', async () => {
  const { url, run, name } = (await database('mysql')) as Awaited<ReturnType<typeof database>> & {
    name: string;
  };
  await cli('migrate', '--part', 'inbox');
  const user = name.slice(-16);
  const accounts = ['127.0.0.1', 'localhost', '%'].map((host) => `'${user}'@'${host}'`).join();
  await run(`create user ${accounts}`);
  onTestFinished(async () => {
    await run(`drop user ${accounts}`);
  });
  const asUser = Object.assign(new URL(url), { username: user, password: '' }).href;
  const grants = async () =>
    /^(\w+) +grants/m.exec((await cli('doctor', '--database', asUser, '--part', 'inbox')).text)?.[1];
  for (const privilege of ['insert', 'update', 'delete']) {
    await run(`grant select, insert, update, delete on ${name}.* to ${accounts}`);
    expect(await grants()).toBe('ok');
    await run(`revoke ${privilege} on ${name}.* from ${accounts}`);
    expect(await grants()).toBe('fail');
  }
});

it('fails a replica of Redis, and names a wrong password', async () => {
  await database('postgres');
  const server = await isolated('redis');
  const admin = new Redis(server.url);
  onTestFinished(async () => {
    admin.disconnect();
    await server.stop();
  });
  const check = async (url: string) =>
    ((await json('doctor', '--redis', url)) as Record<string, unknown>)['redis writable'];
  expect(await check(server.url)).toMatchObject({ status: 'ok' });
  // As a replica of itself it never gets a primary, and disturbs no other server.
  await admin.replicaof('127.0.0.1', server.port);
  expect(await check(server.url)).toMatchObject({ status: 'fail', found: 'this Redis is a replica' });
  await admin.config('SET', 'requirepass', 'right');
  expect(await check(Object.assign(new URL(server.url), { password: 'wrong' }).href)).toMatchObject({
    status: 'fail',
    found: expect.stringContaining('WRONGPASS') as string,
  });
});

it('checks the time-outs and settings of the clients that a module exports', async () => {
  vi.stubEnv('MYSQL_URL', (await database('mysql')).url);
  expect((await cli('doctor')).text).toContain('→ give a pool of mysql2 connectTimeout');
  await database('postgres');
  const check = async (...args: string[]) => (await json('doctor', ...args)) as Record<string, unknown>;
  expect((await check())['client time-outs']).toMatchObject({
    status: 'note',
    mend: expect.stringContaining('--clients') as string,
  });
  const findings = await check('--clients', join(import.meta.dirname, 'clients.fixture.ts'));
  expect(findings['client settings']).toEqual({
    status: 'fail',
    found: expect.stringMatching(
      /^bare keeps.*; camel keeps.*; mysql: it turns .*nestTables; pool keeps.*; renaming: .*transform/,
    ) as string,
    mend: expect.stringContaining('utf8mb4') as string,
  });
  expect(findings['client time-outs']).toEqual({
    status: 'fail',
    found: 'bare has none, cache has none, locks has 5000 ms, mysql has 10000 ms, pool has 20000 ms',
    mend: expect.stringMatching(/connectionTimeoutMillis.*socketTimeout/) as string,
  });
});

it('lets a server close while a tab of the inspector is open', async () => {
  const { pool } = await database('postgres');
  await using q = await quorate({ db: pool });
  const token = 'sixteen-characters';
  const server = createServer(q.inspector({ token }).handler).listen(0, '127.0.0.1');
  server.keepAliveTimeout = 3_600_000;
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  const tab = await fetch(`http://127.0.0.1:${String(port)}/?panel=Outbox`, {
    headers: { authorization: `Bearer ${token}` },
  });
  const [seen] = await Promise.all([tab.text(), once(server.close(), 'close')]);
  expect(seen).toContain('"pending"');
});

describe('the command', () => {
  it.each(['outbox', 'saga', 'atomic', 'config', 'naming', 'log', 'sync', 'migrate', 'doctor'])(
    'has %s, with help and version',
    async (name) => {
      expect((await cli(name, '--help')).text).toContain(`usage: quorate ${name} `);
      expect(await cli(name, '--version')).toEqual({ code: 0, text: '1.2.3' });
    },
  );

  it.each([
    [['sagas'], 2, /no command "sagas"/],
    [['doctor'], 2, /--database or DATABASE_URL/],
    [['migrate', '--print'], 1, /--dialect/],
    [['migrate', '--from', '2'], 1, /--from.*--print/],
    [['migrate', '--print', '--dialect', 'mysql', '--from', '2'], 1, /one --part/],
    [['migrate', '--print', '--dialect', 'mysql', '--part', 'outbox', '--from', '99'], 1, /--from/],
    [['migrate', '--print', '--dialect', 'mysql', '--part', 'outbx'], 1, /--part.*outbx/],
    [['outbox', 'list', '--state', 'dead', '--status', 'dead'], 2, /give one of them/],
  ])('refuses %j', async (args, code, text) => {
    vi.stubEnv('DATABASE_URL', '');
    const result = await cli(...args);
    expect(result.text).toMatch(text);
    expect(result.code).toBe(code);
  });

  it('prints the later migrations of one part', async () => {
    const { text } = await cli(
      'migrate',
      '--print',
      '--dialect',
      'postgres',
      '--part',
      'outbox',
      '--from',
      '3',
    );
    expect(/^-- \w+ \d+:/m.exec(text)?.[0]).toMatch(/ 3:$/);
  });

  it('runs as a program', async () => {
    const bin = join(import.meta.dirname, '../../bin/quorate.mjs');
    const flags = ['--conditions=@quorate/source', '--import', 'tsx'];
    const { stdout } = await promisify(execFile)(process.execPath, [...flags, bin, '--version']);
    expect(stdout).toMatch(/^\d+\.\d+\.\d+/);
  });
});
