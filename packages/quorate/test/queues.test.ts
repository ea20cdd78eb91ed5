// @tier slow
import Database from 'better-sqlite3';
import {
  declareTask,
  defineSaga,
  defineTask,
  healthHandler,
  NonRetryableError,
  quorate,
  type QuorateOptions,
  taskClient,
  tickOf,
} from 'quorate';
import { memoryBroker } from 'quorate/brokers';
import { memoryLockSpace } from 'quorate/distributed-lock/memory';
import { discardDead, listDead, type OutgoingMessage } from 'quorate/outbox';
import { deferred, sleep } from 'quorate/runtime';
import { createVirtualRuntime } from 'quorate/runtime/virtual';
import { sqliteDatabase } from 'quorate/sql/sqlite';
import { createCoordinator, memoryStore } from 'quorate/tcc-saga';
import { describe, expect, it } from 'vitest';

const SECOND = 1_000;
const NONE = { scheduled: 0, ready: 0, running: 0, retrying: 0, blocked: 0, paused: 0, failed: 0, stuck: 0 };
const many = (count: number, message: Omit<OutgoingMessage, 'payload'>) =>
  Array.from({ length: count }, (_, payload) => ({ ...message, payload }));
const untilAborted = (_: unknown, { signal }: { signal: AbortSignal }) =>
  new Promise((_done, fail) => signal.addEventListener('abort', () => fail(signal.reason as Error)));

async function stage() {
  const runtime = createVirtualRuntime();
  const space = memoryLockSpace({ runtime });
  const statements: string[] = [];
  const sqlite = new Database(':memory:', { verbose: (text) => statements.push(String(text)) });
  sqlite.function('unixepoch', { varargs: true }, () => (runtime.now() + 0.1) / 1_000);
  const db = sqliteDatabase(sqlite, { runtime });
  const errors: Error[] = [];
  const replica = (options: Partial<QuorateOptions> = {}) =>
    quorate({
      ...{ db, runtime, lockBackend: space.backend(), retention: false, relay: { pollMs: SECOND } },
      onError: (error) => errors.push(error),
      ...options,
    });
  const web = await replica({ start: false });
  return {
    ...{ runtime, replica, errors, statements, web },
    after: (seconds: number) => runtime.advance(seconds * SECOND),
    publish: (messages: OutgoingMessage[]) => db.transaction((tx) => web.outbox.publish(tx, messages)),
    row: async (name: string) => (await web.queues()).find((one) => one.name === name),
  };
}

const degraded = (code: string, name: string) => ({
  status: 'degraded',
  lastError: { code, message: expect.stringContaining(`"${name}"`) },
});

describe('a topic', () => {
  it('shows one running and four waiting events to another process, and a limit is no fault', async () => {
    const { replica, publish, after, row } = await stage();
    const handle = () => deferred().promise;
    const q = await replica({ events: { video: { handle, localConcurrency: 1, timeoutMs: 3_600_000 } } });
    await publish([...many(5, { topic: 'video' }), ...many(2, { topic: 'video', delayMs: 3_600_000 })]);
    await after(90);
    expect(await row('video')).toMatchObject({
      counts: { ...NONE, running: 1, ready: 4, scheduled: 2 },
      ...{ oldestDueMs: 90 * SECOND, reason: 'limited', status: 'working' },
    });
    expect(q.health().status).toBe('working');
  });

  it('is degraded in every process while events wait behind a dead letter, and the probes pass', async () => {
    const { replica, publish, after, row, web } = await stage();
    const mail = ({ payload }: { payload: unknown }) => {
      if (payload === 0) throw new NonRetryableError('no such address');
    };
    const [q, other] = [await replica({ events: { mail } }), await replica()];
    await publish(many(51, { topic: 'mail', key: 'ann' }));
    await after(400);
    for (const one of [q, other]) expect(one.health()).toMatchObject(degraded('QUEUE_BEHIND', 'mail'));
    expect(await row('mail')).toMatchObject({
      counts: { ...NONE, blocked: 50, failed: 1 },
      reason: 'dead-letter',
    });
    for (const probe of ['ready', 'live'])
      expect(healthHandler({ q }, { restartAfterMs: 0 }).fetch({ url: `http://q/${probe}` }).status).toBe(
        200,
      );
    const token = 'a-token-of-enough-length';
    const inspector = q.inspector({ token, sampleMs: Infinity });
    const request = new Request('http://shop.invalid/?overview', {
      headers: { authorization: `Bearer ${token}` },
    });
    const { value } = (await (await inspector.fetch(request)).body?.getReader().read()) ?? {};
    const overview = JSON.parse(
      Buffer.from(value ?? [])
        .toString()
        .slice('data:'.length),
    );
    expect(overview.queues).toMatchObject([{ name: 'mail', cure: expect.stringContaining('dead letter') }]);
    expect(overview.parts[0].problems).toMatchObject([
      { text: expect.stringMatching(/^The topic mail has 50 events/) },
    ]);
    await inspector.close();
    await discardDead(
      web.db,
      (await listDead(web.db)).map(({ id }) => id),
    );
    await after(20);
    expect([q.health().status, other.health().status]).toEqual(['working', 'working']);
  });

  it.each([{}, { delayMs: SECOND }])('that no process takes is reported once: %o', async (options) => {
    const { replica, publish, after, errors } = await stage();
    const q = await replica();
    await publish(many(3, { topic: 'sms', ...options }));
    await after(55);
    expect(q.health().status).toBe('working');
    await after(60);
    expect(q.health()).toMatchObject(degraded('QUEUE_UNHANDLED', 'sms'));
    await replica({ events: { sms() {} } });
    await after(15);
    expect([q.health().status, errors.length]).toEqual(['working', 1]);
  });

  it('is not degraded while it is paused, or while a backlog shrinks', async () => {
    const { runtime, replica, publish, after, row } = await stage();
    const q = await replica({ events: { mail: () => sleep(runtime, 20 * SECOND) } });
    await q.topics.pause('mail');
    await publish(many(100, { topic: 'mail' }));
    await after(90);
    expect(await row('mail')).toMatchObject({ counts: { ...NONE, paused: 100 }, reason: 'paused' });
    await q.topics.resume('mail');
    for (let second = 0; second < 150; second += 5) {
      expect(q.health().status).toBe('working');
      await after(5);
    }
    expect(await row('mail')).toMatchObject({ counts: NONE, oldestDueMs: 0 });
  });

  it('is degraded when its backlog has only grown for a minute', async () => {
    const { runtime, replica, publish, after } = await stage();
    const q = await replica({ events: { mail: () => sleep(runtime, 10 * SECOND) } });
    for (let round = 0; round < 12; round++) {
      await publish(many(30, { topic: 'mail' }));
      await after(10);
    }
    expect(q.health()).toMatchObject(degraded('QUEUE_BEHIND', 'mail'));
    expect(await q.queues()).toMatchObject([{ reason: 'growing' }]);
    await after(30);
    expect(q.health().status).toBe('working');
  });

  it('of a subscriber has the lag on the broker', async () => {
    const { runtime, replica, after } = await stage();
    const broker = memoryBroker({ runtime });
    const stock = await replica({ service: 'stock', broker, subscribes: { placed() {} }, start: false });
    const orders = await replica({ service: 'orders', schema: 'orders', broker, publishes: ['placed'] });
    await orders.db.transaction((tx) => orders.outbox.publish(tx, many(3, { topic: 'placed' })));
    await after(5);
    expect(await stock.queues()).toMatchObject([{ kind: 'subscriber', name: 'placed', lag: 3 }]);
  });
});

describe.each(['tables', 'memory'])('tasks and sagas in %s', (where) => {
  async function coordinators() {
    const world = await stage();
    const { runtime, web } = world;
    const db = where === 'memory' ? memoryStore({ runtime }) : web.db;
    const start = async (...definitions: Parameters<typeof web.coordinator.register>[0][]) => {
      const coordinator = createCoordinator({ db, runtime, definitions, onError() {} });
      await coordinator.start();
      return coordinator;
    };
    return { ...world, start, rows: () => createCoordinator({ db, runtime }).queues() };
  }

  it('a dropped version is named, gives up its place, and keeps to the limit when it is back', async () => {
    const { runtime, start, after, rows } = await coordinators();
    const log: string[] = [];
    const work = async (id: string) => {
      log.push(`+${id}`);
      await sleep(runtime, 20 * SECOND);
      log.push(`-${id}`);
    };
    const limit = { total: 1 };
    const hanging = defineTask('import', untilAborted, { limit });
    const first = await start(hanging);
    for (const id of ['old', 'older']) await first.begin(hanging, { id, input: id });
    await after(2);
    await Promise.all([first.close({ drainMs: 0 }), after(1)]);
    const next = defineTask('import', work, { limit, version: 2 });
    const second = await start(next);
    for (const id of ['a', 'b']) await second.begin(next, { id, input: id });
    await after(70);
    expect(log).toEqual(['+a']);
    expect(second.health()).toMatchObject(degraded('QUEUE_UNHANDLED', 'import'));
    expect(await rows()).toMatchObject([
      {
        kind: 'task',
        counts: { ready: 2, running: 1, blocked: 1 },
        detail: expect.stringContaining('2 tasks of version 1'),
      },
    ]);
    await start(defineTask('import', work, { limit }));
    await after(100);
    expect([log.map(([sign]) => sign).join(''), second.health().status]).toEqual(['+-+-+-+-', 'working']);
  });

  it('a stuck saga degrades every coordinator until it is retried', async () => {
    const { start, after, rows } = await coordinators();
    let isBroken = true;
    const order = defineSaga('order', async (s) => {
      const compensate = () => (isBroken ? Promise.reject(new NonRetryableError('no refund')) : undefined);
      await s.step('pay', { run: () => 1, compensate });
      throw new Error('sold out');
    });
    const both = [await start(order), await start()] as const;
    await both[0].begin(order, { id: 'it', input: null });
    await after(400);
    for (const one of both) expect(one.health()).toMatchObject(degraded('SAGA_STUCK', 'order'));
    isBroken = false;
    await both[1].retry('it');
    await after(15);
    expect(both.map((one) => one.health().status)).toEqual(['working', 'working']);
    expect(await rows()).toMatchObject([{ kind: 'saga', counts: { ...NONE, failed: 1 } }]);
  });

  it('a task that keeps failing is retrying, and one that was cancelled has not failed', async () => {
    const { start, after, rows } = await coordinators();
    const refused = Object.assign(new Error('down'), { code: 'ECONNREFUSED' });
    const sync = defineTask('sync', () => Promise.reject(refused));
    const worker = await start(sync);
    await worker.begin(sync, { id: 'it', input: null });
    await worker.begin(sync, { input: null, delayMs: 3_600_000 });
    const other = await start();
    await after(200);
    expect(await rows()).toMatchObject([
      { counts: { ...NONE, retrying: 1, scheduled: 1 }, reason: 'failing' },
    ]);
    expect(other.health()).toMatchObject(degraded('QUEUE_BEHIND', 'sync'));
    await taskClient(worker, sync).cancel('it');
    await after(20);
    expect(await rows()).toMatchObject([{ counts: { ...NONE, scheduled: 1 } }]);
    expect([worker.health().status, other.health().status]).toEqual(['working', 'working']);
  });

  it('the health recovers after the losing step of a race has failed', async () => {
    const { runtime, start, after, rows } = await coordinators();
    const retry = { minMs: 5 * SECOND, jitter: 'none' } as const;
    const quote = defineSaga('quote', async (s) => {
      await s.race({
        broken: (b) => b.step('broken', { run: () => Promise.reject(new Error('down')), retry }),
        quick: (b) => b.step('quick', { run: () => sleep(runtime, SECOND) }),
      });
      await s.waitFor('accepted');
    });
    const coordinator = await start(quote);
    await coordinator.begin(quote, { input: null });
    await after(0.5);
    expect(coordinator.health().status).toBe('degraded');
    await after(20);
    expect(await rows()).toMatchObject([{ counts: { ...NONE, scheduled: 1 } }]);
    expect(coordinator.health().status).toBe('working');
  });
});

it('a paused task is a task also while it has neither work nor a worker', async () => {
  const { web, row } = await stage();
  await web.task(declareTask('mail')).pause();
  expect(await row('mail')).toMatchObject({ kind: 'task', counts: NONE });
});

describe('a schedule', () => {
  it('is named when its part is switched off', async () => {
    const { replica, after, row } = await stage();
    const setter = await replica({ schedules: true, start: false });
    await setter.schedules.set('report', { everyMs: 5 * SECOND, event: { topic: 'report', payload: null } });
    expect(await row('report')).toMatchObject({ kind: 'schedule', counts: { ...NONE, scheduled: 1 } });
    const q = await replica();
    await after(120);
    expect(q.health()).toMatchObject(degraded('QUEUE_UNHANDLED', 'report'));
    await setter.schedules.pause('report');
    await after(15);
    expect([q.health().status, (await row('report'))?.reason]).toEqual(['working', 'paused']);
  });

  it('shows a tick that waits for the one before as blocked, and as unhandled once no process runs', async () => {
    const { replica, after, row } = await stage();
    const poll = defineTask('poll', untilAborted, { timeoutMs: 3_600 * SECOND });
    const q = await replica({ schedules: true, tasks: [poll] });
    await q.schedules.set('feed', { everyMs: 10 * SECOND, overlap: 'wait', saga: poll, input: null });
    await after(120);
    const waiting = await row('feed');
    expect(waiting).toMatchObject({ counts: { ...NONE, blocked: 1 }, reason: 'limited', status: 'working' });
    expect(waiting?.oldestDueMs).toBeGreaterThanOrEqual(100 * SECOND);
    await Promise.all([q.close({ drainMs: 0 }), after(90)]);
    expect((await row('feed'))?.reason).toBe('no-process');
  });

  it.each(['task', 'saga', 'event'])('drops its own waiting ticks when it is removed: %s', async (kind) => {
    const { runtime, replica, after } = await stage();
    const started: string[] = [];
    const work = (id: string) => (started.push(tickOf(id)?.schedule ?? id), sleep(runtime, 8 * SECOND));
    const limit = { total: 1 };
    const poll =
      kind === 'task'
        ? defineTask('poll', (_, { id }) => work(id), { limit })
        : defineSaga('poll', (s) => s.step('it', { run: ({ gid }) => work(gid) }), { limit });
    const events = { poll: { handle: ({ id }: { id: string }) => work(id), localConcurrency: 1 } };
    const q = await replica({ schedules: true, sagas: [poll], events });
    const target =
      kind === 'event' ? { event: { topic: 'poll', payload: null } } : { saga: poll, input: null };
    const ids = ['a', 'A', 'a@b'];
    for (const id of ids) await q.schedules.set(id, { everyMs: SECOND, ...target });
    await after(3.5);
    const removals = Promise.all(ids.map((id) => q.schedules.remove(id, { dropWaiting: id === 'a' })));
    await q.schedules.pause('a').catch(() => undefined);
    await after(90);
    expect(await removals).toEqual([true, true, true]);
    const later = started.slice(1);
    expect([later.includes('a'), later.length]).toEqual([false, started[0] === 'a' ? 6 : 5]);
  });

  describe.each(['task', 'event'])('whose %s takes 25 s, every 10 s', (kind) => {
    it.each([
      ['skip', [10, 40, 70, 100]],
      ['wait', [10, 35, 60, 90]],
    ] as const)('starts one at a time with overlap: %s', async (overlap, seconds) => {
      const { runtime, replica, after, row } = await stage();
      const starts: number[] = [];
      const work = () => (starts.push(runtime.now()), sleep(runtime, 25 * SECOND));
      const poll = defineTask('poll', work);
      const q = await replica({ schedules: true, sagas: [poll], events: { poll: work } });
      const target =
        kind === 'task' ? { saga: poll, input: null } : { event: { topic: 'poll', payload: null } };
      await after(10 - ((runtime.now() / SECOND) % 10));
      const from = runtime.now();
      await q.schedules.set('feed', { everyMs: 10 * SECOND, overlap, ...target });
      await after(108);
      expect(starts.map((at) => 5 * Math.floor((at - from) / 5_000))).toEqual(
        seconds.map((second) => expect.closeTo(second, overlap === 'wait' ? -1.1 : 0)),
      );
      const status = await q.schedules.get('feed');
      const skipped = status?.recent.filter(({ outcome }) => outcome === 'overlap').map(({ ticks }) => ticks);
      expect([status?.overlap, skipped]).toEqual([overlap, overlap === 'skip' ? [2, 2, 2] : []]);
      expect([q.health().status, (await row('feed'))?.status]).toEqual(['working', 'working']);
    });
  });
});

it('an idle service sends at most 0.1 statements a second for all this', async () => {
  const { replica, after, statements } = await stage();
  await replica({
    events: { mail() {} },
    sagas: [defineTask('sync', () => 1)],
    coordinator: { pollMs: 60_000 },
  });
  await after(60);
  statements.length = 0;
  await after(360);
  const ours = statements.filter((text) => /_worker|as queued|as stuck|outbox_recurring/.test(text));
  expect(ours.length).toBeGreaterThan(0);
  expect(ours.length).toBeLessThanOrEqual(36);
});
