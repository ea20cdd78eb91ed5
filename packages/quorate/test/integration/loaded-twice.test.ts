// @tier slow
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { compiled } from '@quorate/testing';
import Database from 'better-sqlite3';
import pg from 'pg';
import { defineSaga, defineTcc, quorate, type QuorateOptions, saga, sharedQuorate } from 'quorate';
import { createLocks } from 'quorate/distributed-lock';
import { stopJobs } from 'quorate/distributed-lock/cron';
import { memoryBackend } from 'quorate/distributed-lock/memory';
import { createMemoryLog } from 'quorate/durable-log';
import { deferred, randomId, systemRuntime } from 'quorate/runtime';
import { adoptTransaction } from 'quorate/sql';
import { pgDatabase } from 'quorate/sql/pg';
import { sqliteDatabase } from 'quorate/sql/sqlite';
import { createCoordinator } from 'quorate/tcc-saga';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import type * as Copy from './second-copy.fixture.js';

const bundle = await compiled(join(import.meta.dirname, 'second-copy.fixture.ts'));
const other = (await import(pathToFileURL(bundle).href)) as typeof Copy;

const onSqlite = (): QuorateOptions => ({
  db: sqliteDatabase(new Database(':memory:')),
  lockBackend: memoryBackend(),
});
const step = { run: () => 1, compensate: 'none' } as const;

describe('a second copy of a module', () => {
  it('begins the saga that is listed under its name and version', async () => {
    expect(other.saga).not.toBe(saga);
    const sagas = [defineSaga('function', () => Promise.resolve('listed')), saga('steps').step('a', step)];
    await using q = await quorate({ ...onSqlite(), sagas });
    const copies = [
      other.defineSaga('function', () => Promise.resolve('copy')),
      other.saga('steps').step('a', step),
    ];
    const outcomes: unknown[] = [];
    for (const copy of copies) {
      const { id } = await q.coordinator.begin(copy, { input: undefined });
      outcomes.push(await q.coordinator.wait(id));
    }
    expect(outcomes).toMatchObject([{ status: 'completed', result: 'listed' }, { status: 'completed' }]);
  });

  it('is refused if its saga has other steps, or is of another kind', async () => {
    await using q = await quorate({ ...onSqlite(), sagas: [saga('steps').step('a', step)] });
    const branch = { try: () => 1, confirm: () => 1, cancel: () => 1 };
    for (const copy of [
      other.saga('steps').step('b', step),
      defineTcc({ name: 'steps', deadlineMs: 60_000, branches: { a: branch } }),
    ])
      await expect(q.coordinator.begin(copy, { input: undefined })).rejects.toThrow(/other steps/);
  });

  it('gives a store, an inner saga, a refusal and a medium that the first copy takes', async () => {
    const inner = other.saga('inner').step('refuse', {
      run: () => Promise.reject(new other.BranchRefused('no')),
      compensate: 'none',
    });
    const outer = saga('outer').nested('in', inner, { input: () => undefined });
    await using coordinator = createCoordinator({ db: other.memoryStore(), definitions: [outer] });
    const { id } = await coordinator.begin(outer, { input: undefined });
    await coordinator.drain();
    expect(await coordinator.status(id)).toMatchObject({ status: 'compensated' });
    await using log = createMemoryLog({ medium: other.createMemoryMedium() });
    expect((await log.load()).last).toBe(0);
  });

  it('knows of the savepoints that the first copy has open', async () => {
    const client = {};
    const adapter = { dialect: 'postgres', run: () => Promise.resolve({ rows: [], rowCount: 0 }) } as const;
    const [mine, theirs] = [adoptTransaction(client, adapter), other.adoptTransaction(client, adapter)];
    const end = deferred();
    const open = mine.savepoint(() => theirs.query('inside').then(() => end.promise));
    await expect(theirs.query('beside')).rejects.toMatchObject({ code: 'SAVEPOINT_BUSY' });
    end.resolve();
    await open;
  });

  it('runs no tick after the first copy has stopped the jobs', async () => {
    await using locks = createLocks(memoryBackend());
    await stopJobs(locks);
    expect(await other.once(locks, 'report', () => 'ran')).toBeUndefined();
  });

  it('adds no second listener to a pool', () => {
    // It never connects.
    const pool = new pg.Pool();
    for (const adapt of [pgDatabase, other.pgDatabase]) adapt(pool);
    expect(pool.listenerCount('error')).toBe(1);
  });
});

describe('sharedQuorate', () => {
  /** A service whose module can be evaluated many times. */
  function service() {
    const [name, options, handled] = [randomId(systemRuntime), onSqlite(), [] as string[]];
    const evaluate = (code: string, more: Parameters<typeof sharedQuorate>[2] = {}, share = sharedQuorate) =>
      share(name, () => ({ ...options, events: { paid: () => handled.push(code) } }), more);
    onTestFinished(async () => (await evaluate('last', { replace: false }).get()).close());
    async function publish(): Promise<void> {
      await using q = await quorate({ ...options, start: false });
      await q.db.transaction((tx) => q.outbox.publish(tx, { topic: 'paid', payload: 1 }));
    }
    return { evaluate, publish, handled };
  }

  it('starts nothing until it is asked, and once for all copies in production', async () => {
    const setup = vi.fn(onSqlite);
    const name = randomId(systemRuntime);
    vi.stubEnv('NODE_ENV', 'production');
    onTestFinished(() => void vi.unstubAllEnvs());
    const first = sharedQuorate(name, setup);
    await Promise.resolve();
    expect(setup).not.toHaveBeenCalled();
    await using q = await first.get();
    expect(await other.sharedQuorate(name, setup).get()).toBe(q);
    expect(setup).toHaveBeenCalledOnce();
  });

  it('runs only the newest code after hot reloads', async () => {
    const { evaluate, publish, handled } = service();
    const first = evaluate('first');
    const old = await first.get();
    for (const code of ['second', 'third', 'newest']) evaluate(code, {}, other.sharedQuorate);
    const q = await first.get();
    expect(old.relay?.status().state).toBe('closed');
    await publish();
    await q.drain();
    expect(handled).toEqual(['newest']);
    expect((await q.outbox.status(q.db)).relays).toHaveLength(1);
  });

  it('handles no event during next build, even if a page asks for it', async () => {
    const { evaluate, publish, handled } = service();
    await publish();
    vi.stubEnv('NEXT_PHASE', 'phase-production-build');
    onTestFinished(() => void vi.unstubAllEnvs());
    const q = await evaluate('build').get();
    await expect(q.drain()).rejects.toMatchObject({ code: 'BUILD_DOES_NO_WORK' });
    await expect(q.start()).rejects.toMatchObject({ code: 'BUILD_DOES_NO_WORK' });
    expect([q.relay?.status().state, handled]).toEqual(['new', []]);
  });

  it('is alive but not ready while its start fails, and tries again', async () => {
    let isDown = true;
    const shared = sharedQuorate(randomId(systemRuntime), () =>
      isDown ? Promise.reject(new Error('down')) : onSqlite(),
    );
    const probe = async (path: string) =>
      (await shared.healthRoute()(new Request(`http://live${path}`))).status;
    expect([await probe('/'), await probe('/health/live?x')]).toEqual([503, 200]);
    isDown = false;
    await using q = await shared.get();
    await q.drain();
    await vi.waitFor(async () => {
      expect(await probe('/')).toBe(200);
    }, 20_000);
  });

  it('serves the inspector from a Request to a Response, and ends its streams at a reload', async () => {
    const { evaluate } = service();
    const token = 'sixteen-characters';
    const route = evaluate('first').inspectorRoute({ token });
    const ask = (query: string, init: RequestInit = {}) =>
      route(new Request(`http://shop/inspector?${query}`, init));
    expect((await ask('panels')).status).toBe(401);
    const entry = await ask(`token=${token}`);
    expect([entry.status, entry.headers.get('location')]).toEqual([303, '?']);
    const headers = { cookie: entry.headers.get('set-cookie')?.split(';')[0] ?? '' };
    expect(await (await ask('', { headers })).text()).toMatch(/<html/);
    expect((await ask('panel=Outbox&action=x', { headers, method: 'POST' })).status).toBe(403);

    const leaving = new AbortController();
    const left = await ask('panel=Outbox', { headers, signal: leaving.signal });
    leaving.abort();
    await left.text();
    await (await ask('panel=Outbox', { headers })).body?.cancel();

    const reader = (await ask('panel=Outbox', { headers })).body
      ?.pipeThrough(new TextDecoderStream())
      .getReader();
    expect((await reader?.read())?.value).toContain('"pending"');
    evaluate('second');
    while ((await reader?.read())?.done === false);
    expect((await ask('panels', { headers })).status).toBe(200);
  });
});
