// @tier slow
import { sleep, systemRuntime } from '@quorate/runtime';
import { migrate } from '@quorate/sql';
import { openDatabase } from '@quorate/sql/internal/open-database';
import { createCoordinator, participant, saga, tccSagaEvents, tccSagaSchema } from '@quorate/tcc-saga';
import { freshDatabase } from '@quorate/testing';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { CountingDatabase, deferred, nextEvent, sagaServer } from './support.js';

const done = { run: () => 1, compensate: 'none' } as const;

describe.each(['postgres', 'mysql'] as const)('on %s', (kind) => {
  let server: Awaited<ReturnType<typeof sagaServer>>;
  beforeAll(async () => {
    server = await sagaServer(kind);
  });
  afterAll(() => server.drop());

  it.each(['a step', 'its end'])(
    'a transaction that stays open holds up its own saga alone, before %s',
    async (before) => {
      const asked = deferred();
      const waited = saga('approval')
        .waitFor('ok')
        .step('ask', { run: () => asked.promise, compensate: 'none' });
      const approval = (before === 'a step' ? waited.step('pay', done) : waited).onCompleted(() => undefined);
      const quick = saga('quick').step('a', done).step('b', done);
      // A stall must not end by a deadline.
      await using coordinator = createCoordinator({
        db: server.db,
        definitions: [approval, quick],
        timeoutMs: 600_000,
        leaseMs: 600_000,
      });
      await coordinator.start();
      const asking = nextEvent(
        tccSagaEvents.step,
        ({ point, branch }) => point === 'invoking' && branch === 'ask',
      );
      const { id } = await coordinator.begin(approval, { input: null });
      await coordinator.signal(id, 'ok');
      await asking;
      let twin: Promise<unknown> | undefined;
      await using outside = await openDatabase(server.url);
      await outside.database.transaction(async (tx) => {
        await coordinator.signal(id, 'ok', true, { tx });
        await coordinator.begin(quick, { id: before, input: null, tx });
        twin = coordinator.begin(quick, { id: before, input: null });
        const writing = nextEvent(
          tccSagaEvents.step,
          (step) => step.id === id && /deciding|ending/.test(step.point),
        );
        asked.resolve();
        await writing;
        for (const named of [{}, { id: `beside ${before}` }, { dedupeKey: before }]) {
          const other = await coordinator.begin(quick, { ...named, input: null });
          expect((await coordinator.wait(other.id)).status).toBe('completed');
        }
      });
      expect(await twin).toMatchObject({ created: false });
      expect((await coordinator.wait(id)).status).toBe('completed');
    },
  );

  if (kind === 'postgres')
    it('sagas with ids that begin together share a statement, and none waits for an open twin of another', async () => {
      const order = saga('together').step('a', done);
      const db = new CountingDatabase(server.db);
      await using coordinator = createCoordinator({ db, definitions: [order], timeoutMs: 600_000 });
      const begin = async (id: string) =>
        (await coordinator.begin(order, { id, input: null, delayMs: 600_000 })).created;
      expect(await Promise.all(['a', 'b', 'c'].map(begin))).toEqual([true, true, true]);
      expect(db.statements.filter((text) => text.startsWith('insert'))).toHaveLength(1);
      expect((await Promise.all(['f', 'f'].map(begin))).sort()).toEqual([false, true]);

      const later = { input: null, delayMs: 600_000 };
      await coordinator.begin(order, { ...later, dedupeKey: 'taken' });
      const withOneId = [{ id: 'g', dedupeKey: 'taken' }, { id: 'g' }];
      const begun = await Promise.all(withOneId.map((one) => coordinator.begin(order, { ...later, ...one })));
      expect(begun.map(({ created }) => created)).toEqual([false, true]);

      let twin: Promise<boolean> | undefined;
      await using outside = await openDatabase(server.url);
      await outside.database.transaction(async (tx) => {
        await coordinator.begin(order, { id: 'open', input: null, tx });
        twin = begin('open');
        expect(await Promise.all(['d', 'e'].map(begin))).toEqual([true, true]);
      });
      expect(await twin).toBe(false);
    });

  it('a signal finds a saga that began in the same transaction', async () => {
    const order = saga('order').waitFor('ok');
    const coordinator = createCoordinator({ db: server.db, definitions: [order] });
    const id = await server.db.transaction(async (tx) => {
      const begun = await coordinator.begin(order, { input: null, tx });
      await expect(coordinator.signal(begun.id, 'ko', 1, { tx })).rejects.toThrow('UNKNOWN_SIGNAL');
      await coordinator.signal(begun.id, 'ok', 1, { tx });
      return begun.id;
    });
    await coordinator.drain();
    expect((await coordinator.status(id))?.status).toBe('completed');
  });

  it('a start without tables says which migration to run, and succeeds after it', async () => {
    const empty = await freshDatabase(kind);
    {
      await using opened = await openDatabase(empty.url);
      const definitions = [saga('order').step('a', done)];
      await using coordinator = createCoordinator({
        db: opened.database,
        definitions,
        onError: () => undefined,
      });
      await expect(coordinator.start()).rejects.toThrow(/^SCHEMA_MISSING.*tccSagaSchema/);
      expect(coordinator.health()).toMatchObject({
        status: 'degraded',
        lastError: { code: 'SCHEMA_MISSING' },
      });
      await expect(coordinator.start()).rejects.toThrow(/^SCHEMA_MISSING/);
      await migrate(opened.database, tccSagaSchema);
      await expect(coordinator.start()).resolves.toBeUndefined();
    }
    await empty.drop();
  });
});

// The limit is on the server's clock. It is long enough that a stall of this process does not pass for silence.
it.concurrent.for(['postgres', 'mysql'] as const)(
  'work that is slow keeps its transaction beyond the limit for a silent process, on %s',
  async (kind, { expect, onTestFinished }) => {
    const server = await sagaServer(kind);
    onTestFinished(() => server.drop());
    const slow = participant(server.db, {
      timeoutMs: 7_000,
      run: () => sleep(systemRuntime, 7_600).then(() => 'done'),
    });
    expect(await slow({ gid: 'slow', branch: 'b', op: 'run', input: null, outputs: {} })).toBe('done');
  },
);
