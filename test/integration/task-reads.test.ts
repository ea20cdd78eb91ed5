// @tier slow
import type { Dialect, SqlConnection, SqlDatabase } from '@quorate/sql';
import { createCoordinator, declareTask, taskClient } from '@quorate/tcc-saga';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { type TestDatabase, testDatabase } from '../../packages/mongodb/test/integration/server.js';
import { type OpenStore, stores } from '../../packages/tcc-saga/test/integration/open-stores.js';
import { testOmissions, testTaskReads } from './task-reads-kit.js';

/** The same database, which notes the values of its answers. */
function notingAnswers(db: SqlDatabase<Dialect>, answers: string[]): SqlDatabase<Dialect> {
  const wrap = <Connection extends SqlConnection<Dialect>>(inner: Connection): Connection => ({
    ...inner,
    dialect: inner.dialect,
    async query(...statement: Parameters<SqlConnection['query']>) {
      const result = await inner.query(...statement);
      answers.push(result.rows.flatMap((row) => Object.values(row).map(String)).join());
      return result;
    },
  });
  return {
    ...wrap(db),
    session: db.session.bind(db),
    transaction: (work, options) => db.transaction((tx) => work(wrap(tx)), options),
  };
}

describe.each(Object.entries(stores))('on %s', (kind, openStore) => {
  let store: OpenStore;
  beforeAll(async () => {
    store = await openStore();
  });
  afterAll(() => store.close());

  function open(db = store.db) {
    const coordinator = createCoordinator({
      db,
      leaseMs: 600_000,
      timeoutMs: 600_000,
      pollMs: 50,
      onError: () => undefined,
    });
    onTestFinished(() => coordinator.close());
    return coordinator;
  }

  const answers: string[] = [];
  testTaskReads(open);
  if (kind !== 'memory')
    testOmissions(() => open(notingAnswers(store.db as SqlDatabase<Dialect>, answers)), answers);
});

describe('on mongodb', () => {
  const answers: string[] = [];
  let site: TestDatabase;
  beforeAll(async () => {
    site = await testDatabase({ monitorCommands: true }, { timeoutMs: 120_000 });
    site.client.on('commandSucceeded', ({ reply }) => answers.push(JSON.stringify(reply)));
  });
  afterAll(() => site[Symbol.asyncDispose]());

  function open() {
    const coordinator = createCoordinator({
      db: site.database,
      leaseMs: 600_000,
      timeoutMs: 600_000,
      pollMs: 50,
      onError: () => undefined,
    });
    onTestFinished(() => coordinator.close());
    return coordinator;
  }

  testTaskReads(open);
  testOmissions(open, answers);

  it('sends no statement for each task of a batch, and keeps their order', async () => {
    const tasks = taskClient(open(), declareTask('bulk'));
    await tasks.list();
    let statements = 0;
    site.client.on(
      'commandStarted',
      ({ command }) => (statements += (command['updates'] as unknown[] | undefined)?.length ?? 1),
    );
    const inputs = Array.from({ length: 600 }, (_, at) => at);
    await tasks.beginMany(inputs.map((input) => ({ id: `bulk/${input}`, input })));
    expect(statements).toBeLessThan(20);
    expect((await tasks.list({ limit: 1_000 })).map(({ input }) => input)).toEqual(inputs);
  });

  it('runs a batch again whose id was taken after the snapshot of its transaction', async () => {
    const tasks = taskClient(open(), declareTask('race'));
    await tasks.list();
    const begun = await site.database.transaction(async (tx) => {
      await tasks.begin({ tx, id: 'race/snapshot', input: 'batch' });
      await tasks.begin({ id: 'race/a', input: 'other' });
      return tasks.beginMany(
        ['race/a', 'race/b'].map((id) => ({ id, input: 'batch' })),
        { tx },
      );
    });
    expect(begun.map(({ created }) => created)).toEqual([false, true]);
    expect(await tasks.read('race/a')).toMatchObject({ input: 'other' });
  });
});
