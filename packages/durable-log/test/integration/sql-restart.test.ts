// @tier slow
import { deferred } from '@quorate/runtime';
import { migrate, type SqlDatabase, UnknownOutcomeError } from '@quorate/sql';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { pgDatabase } from '@quorate/sql/pg';
import { type Instance, isolated } from '@quorate/testing';
import { createPool } from 'mysql2/promise';
import pg from 'pg';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import type { LogStorage } from '../../src/index.js';
import { createSqlLog, sqlLogSchema } from '../../src/sql.js';

const SYNC = { sync: true };
const entryAt = (index: number) => ({ index, term: 1, kind: 'command' as const, data: Buffer.from('x') });
const metaAt = (index: number) => ({ index, term: 1, membership: new Uint8Array() });
const stage = (log: LogStorage, index: number) =>
  log.stageSnapshot(metaAt(index), [Buffer.from('one'), Buffer.from('two')]);
const indexesOf = async (log: LogStorage) => (await log.read(1, 10, 1_000)).map(({ index }) => index);
async function textOf(snapshot: { chunks(): AsyncIterable<Uint8Array> } | undefined): Promise<string> {
  let text = '';
  for await (const chunk of snapshot?.chunks() ?? []) text += Buffer.from(chunk).toString();
  return text;
}

describe.each(['postgres', 'mysql'] as const)('a log in %s', (kind) => {
  let server: Instance;
  let pool: { end(): Promise<void> };
  let database: SqlDatabase;
  let logs = 0;

  beforeAll(async () => {
    server = await isolated(kind);
    if (kind === 'postgres') {
      database = pgDatabase((pool = new pg.Pool({ connectionString: server.url, max: 30 })));
    } else {
      const admin = createPool(server.url);
      await admin.query('create database log');
      await admin.end();
      const uri = Object.assign(new URL(server.url), { pathname: '/log' }).href;
      database = mysqlDatabase((pool = createPool({ uri, connectionLimit: 30 })));
    }
    await migrate(database, sqlLogSchema);
  });

  afterAll(async () => {
    await pool.end().catch(() => undefined);
    await server.stop();
  });

  /** A log with the entries 1 to 3, a vote, a snapshot at 1 and a staged one at 2. */
  async function openLog(through = database) {
    const name = `log ${String(++logs)}`;
    const reports: string[] = [];
    const log = createSqlLog({ database: through, name, onError: (error) => reports.push(error.message) });
    onTestFinished(() => log.close({ drainMs: 0 }));
    await log.load();
    await log.write({ entries: [1, 2, 3].map(entryAt), state: Buffer.from('vote') }, SYNC);
    await (await stage(log, 1)).install();
    const change = (statement: string, condition = 'true') =>
      database.query(`${statement} where log_name = '${name}' and ${condition}`);
    return { name, log, reports, change, staged: await stage(log, 2) };
  }
  type Opened = Awaited<ReturnType<typeof openLog>>;

  /** The same database, whose calls are made by `around`. */
  const intercepted = (around: <T>(call: () => Promise<T>) => Promise<T>): SqlDatabase => ({
    dialect: database.dialect,
    query: (...call) => around(() => database.query(...call)),
    session: (...call) => around(() => database.session(...call)),
    transaction: (...call) => around(() => database.transaction(...call)),
  });

  const calls: Record<string, (opened: Opened) => Promise<void>> = {
    async write({ log }) {
      await log.write({ entries: [entryAt(4)] }, SYNC);
      expect(await indexesOf(log)).toEqual([1, 2, 3, 4]);
    },
    async read({ log }) {
      expect(await indexesOf(log)).toEqual([1, 2, 3]);
    },
    async compact({ log }) {
      await log.compact(1);
      expect(await log.read(2, 4, 1_000)).toHaveLength(2);
    },
    async stageSnapshot({ log }) {
      expect(await textOf(await stage(log, 3))).toBe('onetwo');
    },
    async install({ log, staged }) {
      await staged.install();
      expect((await log.openSnapshot())?.meta.index).toBe(2);
    },
    async discard({ staged }) {
      await staged.discard();
      await expect(textOf(staged)).rejects.toMatchObject({ code: 'SNAPSHOT_GONE' });
    },
    async chunks({ log }) {
      expect(await textOf(await log.openSnapshot())).toBe('onetwo');
    },
  };
  const allDone = Object.fromEntries(Object.keys(calls).map((name) => [name, 'done']));

  /** Starts each call on a log of its own, after `fault`. */
  async function callAll(fault: () => Promise<void>, open = () => openLog()) {
    const opened: Opened[] = [];
    while (opened.length < Object.keys(calls).length) opened.push(await open());
    await fault();
    const outcomes: Record<string, string> = {};
    const ends = Object.entries(calls).map(async ([name, call], at) => {
      const own = opened[at];
      if (own !== undefined) outcomes[name] = await call(own).then(() => 'done', String);
    });
    return { opened, outcomes: Promise.all(ends).then(() => outcomes) };
  }

  it.each(['shutDown', 'kill'] as const)('finishes every call after a restart by %s', async (stop) => {
    const [closed, aborted] = [await openLog(), await openLog()];
    const { opened, outcomes } = await callAll(() => server[stop]());
    try {
      for (const what of ['will be repeated', 'holding the lock'])
        await expect.poll(() => opened.every(({ reports }) => reports.join().includes(what))).toBe(true);
      for (const { log } of opened) expect(log.health?.().status).not.toBe('working');

      // A caller need not wait for the server.
      const reading = expect(indexesOf(closed.log)).rejects.toThrow();
      await closed.log.close({ drainMs: 0 });
      await reading;
      const abort = new AbortController();
      const staging = aborted.log.stageSnapshot(metaAt(3), [Buffer.from('one')], { signal: abort.signal });
      setImmediate(() => abort.abort());
      await expect(staging).rejects.toThrow();
    } finally {
      await server.restart();
    }
    expect(await outcomes).toEqual(allDone);
    for (const { log, name } of opened) {
      await expect.poll(() => log.health?.().status).toBe('working');
      await using second = createSqlLog({ database, name });
      await expect(second.load()).rejects.toMatchObject({ code: 'STORAGE_LOCKED' });
    }
  });

  it('finishes every call whose statements take effect and lose their answers', async () => {
    let isLossy = false;
    const open = () => {
      let count = 0;
      return openLog(
        intercepted(async (call) => {
          const result = await call();
          if (isLossy && count++ % 3 === 0) throw new UnknownOutcomeError(new Error('no answer'));
          return result;
        }),
      );
    };
    const { outcomes } = await callAll(() => Promise.resolve(void (isLossy = true)), open);
    expect(await outcomes).toEqual(allDone);
    isLossy = false;
  });

  it('stops if another process has opened it during a restart', async () => {
    let reconnected = Promise.resolve();
    const late = intercepted(async (call) => (await reconnected, call()));
    const [writer, reader] = [await openLog(late), await openLog(late)];
    await server.shutDown();
    const refusals = [writer.log.write({ entries: [entryAt(4)] }, SYNC), indexesOf(reader.log)].map((call) =>
      call.catch((error: unknown) => error),
    );
    await expect.poll(() => [writer, reader].every(({ reports }) => reports.length > 0)).toBe(true);
    const gate = deferred();
    reconnected = gate.promise;
    await server.restart();
    for (const { name } of [writer, reader]) {
      const successor = createSqlLog({ database, name });
      onTestFinished(() => successor.close());
      expect(await successor.load()).toMatchObject({ last: 3 });
    }
    gate.resolve();
    expect(await Promise.all(refusals)).toMatchObject([
      { code: 'STORAGE_LOCKED' },
      { code: 'STORAGE_LOCKED' },
    ]);
  });

  const write = ({ log }: Opened) => log.write({ entries: [entryAt(4)] }, SYNC);
  const losses: Record<string, (opened: Opened) => Promise<unknown>> = {
    async 'an entry, at a write'(opened) {
      await opened.change('delete from quorate_log_entry', 'entry_index = 3');
      return write(opened);
    },
    async 'an entry, at a read'({ log, change }) {
      await change('delete from quorate_log_entry', 'entry_index = 3');
      return indexesOf(log);
    },
    async 'the replacement of an entry'({ log, change }) {
      await log.write({ entries: [{ ...entryAt(3), term: 2 }] }, SYNC);
      await change('update quorate_log_entry set term = 1');
      return log.write({ entries: [{ ...entryAt(4), term: 2 }] }, SYNC);
    },
    async 'a vote'(opened) {
      await opened.change(`update quorate_log set state = ''`);
      return write(opened);
    },
    async 'a staged snapshot'({ staged, change }) {
      await change('delete from quorate_log_snapshot', 'entry_index = 2');
      return staged.install();
    },
    async 'an installed snapshot'({ log, change }) {
      await change('update quorate_log set snapshot_id = null');
      await change('delete from quorate_log_chunk');
      return textOf(await log.openSnapshot());
    },
  };

  it.each(Object.entries(losses))('stops if the database has lost %s', async (_, loseAndCall) => {
    const opened = await openLog();
    await expect(loseAndCall(opened)).rejects.toMatchObject({ code: 'CORRUPT_LOG' });
    await expect(write(opened)).rejects.toMatchObject({ code: 'CORRUPT_LOG' });
    expect(opened.log.health?.().status).toBe('stalled');
  });

  it('refuses a snapshot whose first chunks were lost while it was staged, and continues', async () => {
    const opened = await openLog();
    async function* chunks() {
      yield Buffer.from('one');
      await opened.change('delete from quorate_log_chunk');
      yield Buffer.from('two');
    }
    await expect(opened.log.stageSnapshot(metaAt(3), chunks())).rejects.toMatchObject({
      code: 'SNAPSHOT_GONE',
    });
    await write(opened);
  });
});
