// @tier slow
import { type Runtime, systemRuntime } from '@quorate/runtime';
import { type PgChangeBatch, pgChanges, type PgChangesOptions, UNCHANGED } from '@quorate/sql/pg-changes';
import { isolated, startPostgres } from '@quorate/testing';
import pg from 'pg';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';

const server = await isolated('postgres', {
  settings: { wal_sender_timeout: '5s', max_replication_slots: '20' },
});
let pool: pg.Pool;
beforeAll(async () => {
  pool = new pg.Pool({ connectionString: server.url });
  pool.on('error', () => undefined);
  await pool.query(`create table product (id int primary key, name text, note text, price numeric);
    create publication search for table product`);
});
afterAll(async () => {
  await pool.end();
  await server.stop();
});

/** The types of `pg` do not know `replication`. */
const connectTo = (url: string) => (): pg.Client =>
  new pg.Client({ connectionString: url, replication: 'database' } as pg.ClientConfig);

function changesOf(slot: string, more: Partial<PgChangesOptions> = {}): AsyncGenerator<PgChangeBatch> {
  return pgChanges({
    connect: connectTo(server.url),
    slot,
    publication: 'search',
    onError: () => undefined,
    ...more,
  });
}

/** Waits until a consumer reads the slot. */
async function active(slot: string): Promise<void> {
  // A slot is already active while it is made, before it has the position from which it reads.
  const query =
    'select from pg_replication_slots where slot_name = $1 and active and confirmed_flush_lsn is not null';
  await expect.poll(async () => (await pool.query(query, [slot])).rowCount).toBe(1);
}

async function next(changes: AsyncGenerator<PgChangeBatch>): Promise<PgChangeBatch> {
  const result = await changes.next();
  if (result.done === true) throw new Error('the stream has ended');
  return result.value;
}

test('a consumer that holds a batch for too long makes the stream degraded, and is reported once', async () => {
  const errors: string[] = [];
  const options = { connect: connectTo(server.url), slot: 'overdue', publication: 'search', overdueMs: 20 };
  const changes = pgChanges({ ...options, onError: (error) => errors.push(error.message) });
  await next(changes);
  await expect.poll(() => changes.health().status).toBe('degraded');
  expect(changes.health().lastError).toMatchObject({ code: 'CONSUMER_HANGS' });
  expect(errors).toEqual([expect.stringContaining('the consumer of slot overdue seems to hang')]);
  const asked = changes.next();
  await expect.poll(() => changes.health().status).toBe('working');
  await Promise.all([changes.close(), asked]);
  await pool.query(
    "select pg_drop_replication_slot(slot_name) from pg_replication_slots where slot_name = 'overdue' and not active",
  );
});

test('a copy and then every change, also when the consumer and the server are killed while others write', async () => {
  let writing = true;
  let written = 0;
  const write = async (): Promise<void> => {
    while (writing) {
      const id = written % 200;
      // Statements without values are one transaction.
      const text = `insert into product values (${String(id)}, '${String(written)}', '', 1)
        on conflict (id) do update set name = excluded.name; delete from product where id = ${String((id * 7) % 200)}`;
      // The server is away for a moment, or saw a deadlock.
      await pool.query(text).catch(() => new Promise((resolve) => setImmediate(resolve)));
      written++;
    }
  };
  const writers = [write(), write()];
  await expect.poll(() => written).toBeGreaterThan(200);

  const replica = new Map<unknown, unknown>();
  let interruptions = 0;
  /** A consumer that ends in the middle of its work, or with the last change. */
  const consume = async (isEnough: (count: number) => boolean = () => false): Promise<void> => {
    let count = 0;
    const onError = (): void => {
      interruptions++;
    };
    for await (const batch of changesOf('chaos', { maxChanges: 20, onError })) {
      if (batch.snapshot && batch.first) replica.clear();
      for (const change of batch.changes) {
        if (change.kind === 'insert' || change.kind === 'update')
          replica.set(change.row['id'], change.row['name']);
        if (change.kind === 'delete') replica.delete(change.old['id']);
        if (change.kind === 'message') return;
      }
      // Later ones come again, and change nothing in the end.
      if (batch.snapshot || count % 3 === 0) batch.acknowledge();
      if (isEnough(++count)) return;
    }
  };
  await consume((count) => count === 100);
  await consume((count) => count === 100);
  let restartedAfter = Infinity;
  const killed = expect
    .poll(() => replica.size)
    .toBeGreaterThan(0)
    .then(() => server.kill())
    .then(() => server.restart());
  await Promise.all([
    killed.then(() => (restartedAfter = written)),
    consume((count) => count > 100 && interruptions > 0 && written > restartedAfter + 100),
  ]);
  expect(interruptions).toBeGreaterThan(0);
  await consume((count) => count === 100);
  writing = false;
  await Promise.all(writers);
  await pool.query(`select pg_logical_emit_message(true, 'end', '')`);
  await consume();

  const { rows } = await pool.query<{ id: number; name: string }>('select id, name from product order by id');
  const replicated = [...replica].map(([id, name]) => ({ id: Number(id), name }));
  expect(replicated.sort((a, b) => a.id - b.id)).toEqual(rows);
});

test('changes have their rows, keys and messages; what was rolled back does not come', async () => {
  await pool.query('truncate product');
  const changes = changesOf('kinds', { types: pg.types, snapshot: false });
  const first = next(changes);
  await active('kinds');
  const large = 'x'.repeat(10_000);
  await pool.query(`alter table product alter column note set storage external`);
  await pool.query(`begin; insert into product values (1, 'rolled back', '', 1); rollback`);
  await pool.query(`select pg_logical_emit_message(false, 'lost', 'in a crash')`);
  await pool.query(`insert into product values (1, null, $1, 1.50)`, [large]);
  await pool.query(`update product set name = 'ä' where id = 1`);
  await pool.query(`begin; update product set id = 2; delete from product;
    select pg_logical_emit_message(true, 'greeting', 'hello'); truncate product; commit`);
  const batches = [await first, await next(changes), await next(changes)];
  await changes.return(undefined);
  expect(batches.map((batch) => batch.changes)).toMatchObject([
    [
      {
        kind: 'insert',
        table: { schema: 'public', name: 'product' },
        row: { id: 1, name: null, note: large, price: '1.50' },
      },
    ],
    [{ kind: 'update', row: { id: 1, name: 'ä' }, old: undefined }],
    [
      { kind: 'update', row: { id: 2 }, old: { id: 1 } },
      { kind: 'delete', old: { id: 2 } },
      { kind: 'message', prefix: 'greeting', content: new TextEncoder().encode('hello') },
      { kind: 'truncate', tables: [{ name: 'product' }] },
    ],
  ]);
  const { row } = batches[1]?.changes[0] as { row: Record<string, unknown> };
  expect(row['note']).toBe(UNCHANGED);
  for (const store of [JSON.stringify, structuredClone, ({ note }: typeof row) => String(note)])
    expect(() => store(row)).toThrow(/VALUE_UNCHANGED.*replica identity full/);
  const [{ committedAtMs = 0, position: one = 0n } = {}, { position: two = 0n } = {}] = batches;
  expect(Math.abs(committedAtMs - systemRuntime.now())).toBeLessThan(600_000);
  expect(two > one).toBe(true);
});

test('what was not acknowledged comes again, and large transactions come in parts', async () => {
  const open = (): AsyncGenerator<PgChangeBatch> => changesOf('again', { snapshot: false, maxChanges: 40 });
  let changes = open();
  let first = next(changes);
  await active('again');
  await pool.query('insert into product select i from generate_series(1, 100) i');
  for (const round of [1, 2]) {
    const parts = [await first, await next(changes), await next(changes)];
    expect(parts.map((part) => [part.changes.length, part.first, part.position === undefined])).toEqual([
      [40, true, true],
      [40, false, true],
      [20, false, false],
    ]);
    // A part that is not the last says nothing.
    parts[round === 1 ? 0 : 2]?.acknowledge();
    await changes.return(undefined);
    changes = open();
    first = next(changes);
  }
  await pool.query('insert into product values (101)');
  expect((await first).changes).toMatchObject([{ kind: 'insert', row: { id: '101' } }]);
  await changes.return(undefined);
});

test('no part of a large transaction comes again when the server has forgotten its acknowledgement', async () => {
  const changes = changesOf('forgotten', { snapshot: false, maxChanges: 40 });
  const first = next(changes);
  await active('forgotten');
  await pool.query('insert into product select i from generate_series(1001, 1100) i');
  [await first, await next(changes), await next(changes)].at(-1)?.acknowledge();
  await server.kill();
  await server.restart();
  await expect.poll(() => pool.query('insert into product values (1101)')).toBeDefined();
  expect((await next(changes)).changes).toMatchObject([{ row: { id: '1101' } }]);
  await changes.return(undefined);
});

test('reads no more from the server than its buffer holds', async () => {
  await pool.query(`select pg_create_logical_replication_slot('bounded', 'pgoutput')`);
  await pool.query(
    `select pg_logical_emit_message(true, 'large', repeat('x', 100000)) from generate_series(1, 200)`,
  );
  const client = connectTo(server.url)();
  const changes = changesOf('bounded', { connect: () => client, maxBufferedBytes: 1_000_000 });
  expect((await next(changes)).changes).toHaveLength(3);
  const socket = client.connection.stream;
  await expect.poll(() => socket.isPaused()).toBe(true);
  expect(Reflect.get(socket, 'bytesRead')).toBeLessThan(2_000_000);
  await changes.return(undefined);
});

test('waits for a slot as long as the server works on it, and says when it runs', async () => {
  const blocker = await pool.connect();
  await blocker.query('begin; select txid_current()');
  let probes = -1;
  let isWaiting = false;
  /** Each ends one wait for the slot before its time. */
  const waits: (() => void)[] = [];
  const runtime: Runtime = {
    ...systemRuntime,
    setTimer(ms, run, options) {
      if (ms === 30_000 && isWaiting) waits.push(run);
      return systemRuntime.setTimer(ms, run, options);
    },
  };
  const watched = () => {
    probes++;
    isWaiting = false;
    const client = connectTo(server.url)();
    const query = client.query.bind(client) as (config: { text?: string }) => unknown;
    const end = client.end.bind(client);
    return Object.assign(client, {
      query: (config: { text?: string }) => (
        (isWaiting = config.text?.startsWith('CREATE') === true),
        query(config)
      ),
      end: () => ((isWaiting = true), end()),
    }) as never;
  };
  const errors: Error[] = [];
  const changes = pgChanges({
    connect: watched,
    slot: 'patient',
    publication: 'search',
    runtime,
    onError: (error) => errors.push(error),
  });
  expect(changes.health().status).toBe('stalled');
  const first = next(changes);
  const blocked = `select from pg_stat_activity where backend_type = 'walsender' and wait_event = 'transactionid'`;
  await expect.poll(async () => (await pool.query(blocked)).rowCount).toBe(1);
  waits[0]?.();
  // It asks the server on a second connection, closes that, and waits again.
  await expect.poll(() => [probes, waits.length]).toEqual([1, 2]);
  await blocker.query('commit');
  blocker.release();
  expect([(await first).snapshot, changes.health().status]).toEqual([true, 'working']);
  expect(errors).toMatchObject([{ cause: { code: 'LOAD_WAITS' } }]);
  await changes.close();
  expect(changes.health().status).toBe('stalled');
});

test('the slot of a server that has it is one that survives a fail-over', async () => {
  await using newer = await startPostgres({ recent: true });
  const client = new pg.Client({ connectionString: newer.url });
  await client.connect();
  await client.query(
    'create table t (id int primary key); insert into t values (1); create publication search for table t',
  );
  let changes = changesOf('standby', { connect: connectTo(newer.url) });
  expect((await next(changes)).changes).toMatchObject([{ kind: 'insert', row: { id: '1' } }]);
  (await next(changes)).acknowledge();
  // A consumer that stops here has the copy, and goes on after it.
  await changes.return(undefined);
  changes = changesOf('standby', { connect: connectTo(newer.url) });
  const later = next(changes);
  await client.query('insert into t values (2)');
  expect((await later).changes).toMatchObject([{ kind: 'insert', row: { id: '2' } }]);
  // The temporary slot of the copy goes when the server notices the end of its connection.
  const slots = 'select slot_name, failover, temporary from pg_replication_slots';
  await expect
    .poll(async () => (await client.query<object>(slots)).rows)
    .toEqual([{ slot_name: 'standby', failover: true, temporary: false }]);
  await changes.return(undefined);

  // From PostgreSQL 18 on the stream has generated columns, so the copy needs them too.
  if (Number.parseInt(newer.version) >= 18) {
    await client.query(`alter table t add twice int generated always as (2 * id) stored;
      alter publication search set (publish_generated_columns = stored)`);
    changes = changesOf('generated', { connect: connectTo(newer.url) });
    expect((await next(changes)).changes[0]).toMatchObject({ row: { id: '1', twice: '2' } });
    await changes.return(undefined);
  }
  await client.end();
});

// Read as `real`, the old value would be 3.682842e+33. Read as `text`, it would crash the server.
test.each([false, true])(
  'a row is decoded with the types that it was written with (recent: %s)',
  async (recent) => {
    await using own = await startPostgres({ recent });
    const client = new pg.Client(own.url).on('error', () => undefined);
    await client.connect();
    // On PostgreSQL 15, it takes a filter to make a reading of the catalog open the table.
    await client.query(
      'create table item (id int, n int); create publication search for table item where (id > 0)',
    );
    await client.query(`select pg_create_logical_replication_slot('typed', 'pgoutput')`);
    await client.query('insert into item values (1, 2000000000)');
    for (const type of ['real', 'text']) {
      await client.query(`alter table item alter n type ${type}`);
      const changes = changesOf('typed', { connect: connectTo(own.url), tables: (all) => all });
      const batch = await next(changes);
      await changes.return(undefined);
      expect(batch.changes).toMatchObject([{ row: { id: '1', n: '2000000000' } }]);
    }
    await client.end();
  },
);

test('keepalives during a check of the catalog do not move the slot past a change', async () => {
  await pool.query('create table note (id int, n int); create publication notes for table note');
  await pool.query(`select pg_create_logical_replication_slot('checking', 'pgoutput')`);
  await pool.query('insert into note values (1, 1)');
  const [{ written }] = (await pool.query('select pg_current_wal_insert_lsn() as written')).rows;
  await pool.query('alter table note alter n type text');
  const slot = async () => {
    const query = `select active, reply_time::text as replied, confirmed_flush_lsn >= $1 as passed
      from pg_replication_slots left join pg_stat_replication on pid = active_pid where slot_name = 'checking'`;
    return (await pool.query(query, [written])).rows[0];
  };
  // The check opens a second connection, which here waits until the stream has answered two keepalives.
  const replies = new Set();
  class Slow extends pg.Client {
    override async connect() {
      if ((await slot()).active)
        await expect.poll(async () => replies.add((await slot()).replied).size).toBeGreaterThan(2);
      return super.connect();
    }
  }
  const connect = () => new Slow({ connectionString: server.url, replication: 'database' });
  const changes = changesOf('checking', { connect, publication: 'notes', tables: (all) => all });
  expect((await next(changes)).changes).toMatchObject([{ row: { id: '1' } }]);
  await changes.return(undefined);
  expect(replies.size).toBeGreaterThan(2);
  expect(await slot()).toMatchObject({ passed: false });
});

describe('a limit for the log that a slot holds back', () => {
  const ONE_MB = 1024 * 1024;
  /** Ten seconds between two checks are 20 ms here. */
  const hurried: Runtime = {
    ...systemRuntime,
    setTimer: (delayMs, run, options) => systemRuntime.setTimer(delayMs / 500, run, options),
  };

  test.for(['a copy', 'changes'] as const)('drops the slot while the consumer hangs in %s', async (where) => {
    await using small = await isolated('postgres');
    const client = new pg.Client({ connectionString: small.url });
    await client.connect();
    await client.query(`create table item (id serial, text text); insert into item values (1);
      create publication search for table item`);
    const write = (): Promise<unknown> =>
      client.query(`insert into item (text) select repeat(md5(i::text), 60) from generate_series(1, 600) i`);
    const slots = async (): Promise<number | null> =>
      (await client.query('select from pg_replication_slots')).rowCount;

    const problems: string[] = [];
    const changes = changesOf('limited', {
      connect: connectTo(small.url),
      maxRetainedBytes: 4 * ONE_MB,
      runtime: hurried,
      timeoutMs: 500 * 30_000,
      onError: ({ message }) => problems.push(message),
    });
    await next(changes);
    if (where === 'changes') {
      (await next(changes)).acknowledge();
      const change = next(changes);
      await write();
      await change;
    }
    // Between half of the limit and all of it, until a check has seen that.
    const behind = 'select from pg_replication_slots where pg_current_wal_lsn() - restart_lsn > $1';
    while ((await client.query(behind, [2 * ONE_MB])).rowCount === 0) await write();
    await expect.poll(() => problems.join()).toContain('SLOT_BEHIND');
    expect(await slots()).toBe(1);
    await expect.poll(async () => (await write(), slots())).toBe(0);
    const read = async (): Promise<void> => {
      for (;;) await next(changes);
    };
    await expect(read()).rejects.toMatchObject({
      code: 'SLOT_LOST',
      message: expect.stringContaining('maxRetainedBytes') as string,
    });
    await client.end();
  });
});

describe('says what to do', () => {
  const codeOf = async (changes: AsyncGenerator<PgChangeBatch>): Promise<unknown> =>
    changes.next().then(
      () => undefined,
      (error: unknown) => (error as { code?: unknown }).code,
    );

  test('when there is no publication, or the client is an ordinary one', async () => {
    expect(await codeOf(changesOf('missing', { publication: 'nowhere' }))).toBe('PUBLICATION_MISSING');
    const connect = (): pg.Client => new pg.Client({ connectionString: server.url });
    expect(await codeOf(changesOf('missing', { connect }))).toBe('INVALID_OPTION');
    expect(() => changesOf('No Slot')).toThrow('INVALID_OPTION: slot');
  });

  test('when the server keeps no logical log', async () => {
    await using replica = await isolated('postgres', { settings: { wal_level: 'replica' } });
    // PostgreSQL 19 raises the level by itself, so the next check is the one that fails.
    const expected = Number.parseInt(replica.version) < 19 ? 'WAL_LEVEL_TOO_LOW' : 'PUBLICATION_MISSING';
    expect(await codeOf(changesOf('level', { connect: connectTo(replica.url) }))).toBe(expected);
  });

  test('when the server has deleted log that the slot needs', async () => {
    await using small = await isolated('postgres', {
      settings: { max_slot_wal_keep_size: '1MB', wal_keep_size: '0' },
    });
    const client = new pg.Client({ connectionString: small.url });
    await client.connect();
    await client.query('create publication search for all tables');
    await client.query(`select pg_create_logical_replication_slot('lost', 'pgoutput')`);
    const status = async (): Promise<unknown> => {
      await client.query('select pg_switch_wal(), txid_current()');
      await client.query('checkpoint');
      return (await client.query<{ wal_status: string }>('select wal_status from pg_replication_slots'))
        .rows[0]?.wal_status;
    };
    await expect.poll(status).toBe('lost');
    expect(await codeOf(changesOf('lost', { connect: connectTo(small.url) }))).toBe('SLOT_LOST');
    await client.end();
  });
});

describe('a reader with a checkpoint holds up no commit', () => {
  /** A server of its own with a reader that acknowledges all, and a wait for it to stream. */
  async function reading(standbyNames: string) {
    const own = await startPostgres({ settings: { synchronous_commit: 'local' } });
    const client = new pg.Client(own.url);
    await client.connect();
    await client.query('create table t (id int primary key); create publication p for table t');
    await client.query(`alter system set synchronous_standby_names = '${standbyNames}'`);
    await client.query('select pg_reload_conf()');
    const one = async (text: string) => Object.values((await client.query(text)).rows[0] ?? {})[0];
    await expect.poll(() => one('show synchronous_standby_names')).toBe(standbyNames);
    let saved: string | undefined;
    const changes = pgChanges({
      connect: connectTo(own.url),
      slot: 's',
      publication: 'p',
      checkpoint: () => saved,
    });
    const consumed = (async () => {
      for await (const batch of changes) {
        saved = batch.checkpoint;
        batch.acknowledge();
      }
    })();
    await expect
      .poll(() => one('select state from pg_stat_replication where write_lsn is not null'))
      .toBe('streaming');
    const end = async () => {
      await changes.close();
      await consumed;
      await client.end();
      await own.stop();
    };
    return { client, one, [Symbol.asyncDispose]: end };
  }

  test('where it is the synchronous standby', async () => {
    await using world = await reading('*');
    await expect.poll(() => world.one('select sync_state from pg_stat_replication')).toBe('sync');
    await world.client.query('set synchronous_commit = on');
    expect((await world.client.query('insert into t values (1)')).rowCount).toBe(1);
  });

  test('where any standby may become one later', async () => {
    await using world = await reading('');
    await world.client.query(`alter system set synchronous_standby_names = '*'`);
    await world.client.query('select pg_reload_conf()');
    await expect.poll(() => world.one('show synchronous_standby_names')).toBe('*');
    await expect
      .poll(() => world.one('select sync_state from pg_stat_replication where flush_lsn is null'))
      .toBe('async');
  });
});
