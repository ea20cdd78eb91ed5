// @tier slow
import { outboxPanel } from '@quorate/inspector/outbox';
import { sagaPanel } from '@quorate/inspector/sagas';
import { createOutbox, createRelay, outboxSchema } from '@quorate/outbox-and-event-sync';
import { systemRuntime } from '@quorate/runtime';
import { type Dialect, inSchema, migrate, type SqlDatabase } from '@quorate/sql';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { pgDatabase } from '@quorate/sql/pg';
import { sqliteDatabase } from '@quorate/sql/sqlite';
import { createCoordinator, defineSaga, defineTcc, tccSagaSchema } from '@quorate/tcc-saga';
import { countedMysql, countedPostgres, countedSqlite, freshDatabase } from '@quorate/testing';
import Database from 'better-sqlite3';
import { describe, expect, it, onTestFinished } from 'vitest';
import { SURVEY } from '../../packages/tcc-saga/src/operations/survey.js';
import { insertEnded } from '../../packages/inspector/test/integration/ended-sagas.js';

const onError = () => undefined;
const first = (filters = {}, limit = 10) => ({ after: undefined, limit, filters });

async function counted(dialect: Dialect) {
  if (dialect === 'sqlite') {
    const file = countedSqlite((name) => new Database(name));
    onTestFinished(() => file[Symbol.asyncDispose]());
    return { db: sqliteDatabase(file.client) as SqlDatabase<Dialect>, readsOf: file.readsOf };
  }
  const fresh = await freshDatabase(dialect);
  const server = dialect === 'postgres' ? countedPostgres(fresh.url) : countedMysql(fresh.url);
  onTestFinished(async () => {
    await server[Symbol.asyncDispose]();
    await fresh.drop();
  });
  const db =
    dialect === 'postgres' ? pgDatabase(server.client as never) : mysqlDatabase(server.client as never);
  return { db: db as SqlDatabase<Dialect>, readsOf: server.readsOf };
}

describe.each(['postgres', 'mysql', 'sqlite'] as const)('on %s', (dialect) => {
  it('no view of the sagas reads more when many more have ended, and the search reaches all', async () => {
    const { db, readsOf } = await counted(dialect);
    await migrate(db, tccSagaSchema);
    await using coordinator = createCoordinator({ db });
    // The same windows in small, so that the test needs few rows.
    const bounds = { ...SURVEY };
    Object.assign(SURVEY, { window: 200, counted: 50 });
    onTestFinished(() => void Object.assign(SURVEY, bounds));
    const views: Record<string, (panel: ReturnType<typeof sagaPanel>) => unknown> = {
      overview: (panel) => panel.report?.(),
      list: (panel) => panel.read(first()),
      'a rare status': (panel) => panel.read(first({ status: 'compensated' })),
      'a definition and a time': (panel) =>
        panel.read(first({ status: 'all', definition: 'order', time: '1h' })),
      search: (panel) => panel.find?.('nobody', first()),
      saga: (panel) => panel.item?.('old-900'),
      key: (panel) => panel.follow?.('key-900'),
    };
    const nowMs = systemRuntime.now();
    const readsWith = async (from: number, to: number) => {
      await insertEnded(db, from, to, nowMs, 100);
      await db.query(dialect === 'mysql' ? 'analyze table saga_instance' : 'analyze saga_instance');
      const reads: Record<string, number> = {};
      for (const [name, view] of Object.entries(views))
        reads[name] = await readsOf(() => view(sagaPanel(coordinator)));
      return reads;
    };
    // At 10,000 rows PostgreSQL 18 reads one whole window for a filtered page. It does not at a tenth or at ten times that size.
    const most = dialect === 'postgres' ? 100_000 : 10_000;
    const [few, many] = [await readsWith(1, 1_000), await readsWith(1_001, most)];
    for (const name of Object.keys(views))
      expect(many[name], name).toBeLessThan(1.5 * Number(few[name]) + 10);

    const panel = sagaPanel(coordinator);
    const ids = (page?: { rows: readonly { id: string }[] }) => page?.rows.map(({ id }) => id) ?? [];
    expect(ids(await panel.follow?.('key-9999'))).toEqual(['old-9999']);
    expect(ids(await panel.find?.('old-9999', first()))).toEqual(['old-9999']);
    const { filters = [] } = await panel.read(first());
    expect(filters[0]?.choices).toContainEqual({
      value: 'completed',
      count: 49,
      atLeast: true,
      tone: 'good',
    });
    // Pages end within windows and with them, and lose or repeat nothing at either edge.
    const listed: string[] = [];
    for (let after: string | undefined; listed.length < 450;) {
      const page = await panel.read({ ...first({ status: 'all' }, 150), after });
      listed.push(...ids(page));
      after = page.next;
    }
    expect(listed).toEqual(listed.map((_, index) => `old-${index + 1}`));
  });

  it('counts and filters failing TCCs and messages, in a schema of their own', async () => {
    const db = inSchema((await counted(dialect)).db, 'billing');
    for (const set of [tccSagaSchema, outboxSchema]) await migrate(db, set);
    const branch = {
      try: () => 1,
      confirm: () => Promise.reject(new Error('timeout after 1500 ms')),
      cancel: () => undefined,
    };
    const pay = defineTcc({
      name: 'pay',
      version: 1,
      deadlineMs: 600_000,
      retry: { minMs: 600_000, maxMs: 600_000, jitter: 'none' },
      branches: { bank: branch },
    });
    const trip = defineSaga('trip', (s, city: string) => s.step(`hotel ${city}`, { run: () => 'booked' }));
    await using coordinator = createCoordinator({ db, definitions: [pay, trip], onError });
    await coordinator.begin(pay, { id: 'p', input: { order: 17 } });
    await coordinator.begin(trip, { id: 't', input: 'Oslo' });
    await coordinator.drain();
    const sagas = sagaPanel(coordinator);
    expect((await sagas.follow?.('Oslo'))?.rows).toMatchObject([{ cells: { steps: 'hotel Oslo done' } }]);
    expect((await sagas.item?.('t'))?.data).toMatchObject({ Result: 'booked' });
    expect(await sagas.report?.()).toMatchObject({
      problems: [{ text: '1 failing saga', tone: 'warning' }],
      causes: [{ text: 'confirm of bank: timeout after 1500 ms', count: 1, id: 'p' }],
    });
    expect((await sagas.item?.('p'))?.timeline?.map(({ label }) => label)).toEqual([
      'pay',
      'try bank',
      'confirm bank',
    ]);
    expect([(await sagas.follow?.('17'))?.rows.length, (await sagas.follow?.('1'))?.rows.length]).toEqual([
      1, 0,
    ]);

    const outbox = createOutbox({ schema: 'billing' });
    await db.transaction(async (tx) => {
      for (const key of ['a1', 'a2']) await outbox.publish(tx, { topic: 'mail', key, payload: {} });
    });
    const mail = ({ key }: { key: string }) => Promise.reject(new Error(`no address for ${key}`));
    await using relay = createRelay({ db, publish: { mail }, maxAttempts: 1, onError });
    await relay.drain();
    await db.transaction((tx) => outbox.publish(tx, { topic: 'fax', payload: {} }));
    const messages = outboxPanel(db);
    const [cause] = (await messages.report?.())?.causes ?? [];
    expect(cause).toMatchObject({ text: 'no address for …', count: 2 });
    expect((await messages.read(first(cause?.filters))).rows).toHaveLength(2);
    const { rows, filters = [] } = await messages.read(first({ state: 'all', topic: 'fax', time: '1h' }));
    expect([rows.length, ...(filters[0]?.choices.map(({ count }) => count) ?? [])]).toEqual([
      1,
      0,
      0,
      1,
      0,
      undefined,
    ]);
    const aDayAgo = dialect === 'postgres' ? `created_at - interval '1 day'` : 'created_at - 86400000';
    await db.query(
      `update billing${dialect === 'postgres' ? '.' : '_'}outbox_dead set created_at = ${aDayAgo}`,
    );
    const recent = await messages.read(first({ time: '1h' }));
    expect([recent.rows.length, recent.filters?.[0]?.choices[0]?.count]).toEqual([0, 0]);
    await expect(messages.read(first({ state: `' or 1` }))).rejects.toMatchObject({ code: 'INVALID_OPTION' });
  });
});
