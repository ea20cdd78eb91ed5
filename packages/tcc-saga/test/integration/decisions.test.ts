// @tier slow
// Sagas whose writes meet other sessions of a real database.
import { systemRuntime } from '@quorate/runtime';
import type { Dialect, SqlDatabase } from '@quorate/sql';
import {
  type Coordinator,
  createCoordinator,
  defineSaga,
  type SagaContext,
  tccSagaEvents,
} from '@quorate/tcc-saga';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { backendOf } from '../../src/coordinator/backend.js';
import { readMail } from '../../src/stores/mail.js';
import { expectLargeResultsToLast } from './large-results.js';
import { type OpenStore, stores } from './open-stores.js';
import { deferred, nextEvent } from './support.js';

describe.each(['postgres', 'mysql', 'sqlite'] as const)('on %s', (kind) => {
  let store: OpenStore | undefined;
  let db: SqlDatabase<Dialect>;
  let worker: Coordinator;
  let client: Coordinator;
  beforeAll(async () => {
    store = await stores[kind]?.();
    db = store?.db as SqlDatabase<Dialect>;
    // No renewal brings the mail, and no deadline ends a stall.
    const options = { db, leaseMs: 600_000, timeoutMs: 600_000, pollMs: 100 };
    [worker, client] = [createCoordinator(options), createCoordinator(options)];
    await worker.start();
  });
  afterAll(async () => {
    await Promise.all([worker.close(), client.close()]);
    await store?.close();
  });
  const run = async (id: string, body: (s: SagaContext) => Promise<unknown>) => {
    await worker.begin(worker.register(defineSaga(id, body)), { id, input: null });
    return worker.wait(id);
  };

  it('no step begins after a cancellation has resolved', async () => {
    let calls = 0;
    const outcome = await run('order', async (s) => {
      await s.step('reserve', { run: () => client.cancel(s.id) });
      await s.step('check', { run: () => ++calls });
      await s.step('charge', { run: () => ++calls, pivot: true });
    });
    expect([outcome.status, calls]).toEqual(['compensated', 0]);
  });

  it('a renewal keeps each signal at its position, although the run reads its mail meanwhile', async () => {
    const [begun, ending] = [deferred(), deferred()];
    const outcome = run('renewed', (s) =>
      s.step('hold', {
        timeoutMs: 600_000,
        run() {
          begun.resolve();
          return ending.promise;
        },
      }),
    );
    await begun.promise;
    for (const payload of ['first', 'second']) await client.signal('renewed', 'message', payload);
    const { rows } = await db.query<{ fence: unknown }>(
      `select fence from saga_instance where id = 'renewed'`,
    );
    const options = { runtime: systemRuntime, hooksPerCommit: 1, timeoutMs: 600_000, idleTimeoutMs: 600_000 };
    const renew = async () => {
      const held = { id: 'renewed', fence: Number(rows[0]?.fence), mailCount: 0 };
      const renewals = backendOf(db).store(options).renew([held], 600_000);
      held.mailCount = 1;
      return (await renewals).find(({ renewed }) => renewed);
    };
    // A renewal skips a locked row, and after a stall the worker renews this one itself.
    const mail = readMail((await vi.waitUntil(renew, { timeout: 60_000 })).mail ?? '');
    expect(mail.slice(1).map(({ signal }) => signal?.payload)).toEqual(['second']);
    ending.resolve();
    await outcome;
  });

  if (kind === 'sqlite') return;

  it('a signal that commits after the last look into the mailbox is handled', async () => {
    const handled: unknown[] = [];
    const ending = nextEvent(tccSagaEvents.step, ({ id, point }) => id === 'session' && point === 'ending');
    const [begun, posted] = [deferred(), deferred()];
    const outcome = run('session', async (s) => {
      await s.step('open', {
        run() {
          handled.push('open');
          begun.resolve();
          return posted.promise;
        },
      });
      for (;;) {
        const message = await s.waitFor('message', { timeoutMs: 0 });
        if (message === s.timedOut) return;
        await s.step('handle', { run: () => handled.push(message) });
      }
    });
    await begun.promise;
    await db.transaction(async (tx) => {
      await client.signal('session', 'message', 'late', { tx });
      posted.resolve();
      await ending;
    });
    expect([(await outcome).status, handled]).toEqual(['completed', ['open', 'late']]);
  });

  it('two sagas signal each other in their transactions', async () => {
    const meeting = () => {
      const [met, present] = [deferred(), new Set<string>()];
      return (id: string) => {
        if (present.add(id).size === 2) met.resolve();
        return met.promise;
      };
    };
    const [before, after] = [meeting(), meeting()];
    const peer = (id: string, other: string) =>
      run(id, async (s) => {
        await s.transaction('tell', {
          async run(tx) {
            await before(id);
            await client.signal(other, 'ready', id, { tx });
            await after(id);
          },
          retry: { attempts: 1 },
        });
        return s.waitFor('ready');
      });
    expect(await Promise.all([peer('a', 'b'), peer('b', 'a')])).toMatchObject([
      { result: 'b' },
      { result: 'a' },
    ]);
  });

  it('a statement may take as long as its step', async () => {
    const text = kind === 'mysql' ? 'select sleep(2.5)' : 'select pg_sleep(2.5)';
    const report = defineSaga('report', (s) =>
      s.transaction('sum', {
        run: (tx) => tx.query(text).then(() => 0),
        timeoutMs: 60_000,
        retry: { attempts: 1 },
      }),
    );
    await using hasty = createCoordinator({ db, definitions: [report], leaseMs: 2_000, timeoutMs: 2_000 });
    const { id } = await client.begin(client.register(report), { input: null });
    await hasty.start();
    expect((await client.wait(id)).status).toBe('completed');
  });

  if (kind === 'postgres') return;

  it('results that end together may exceed the packet size', async () => {
    let calls = 0;
    const page = { run: () => (calls++, 'x'.repeat(900_000)), timeoutMs: 60_000 };
    const { status } = await run('big', async (s) => {
      await s.map(Array.from({ length: 21 }), (_, at) => s.step(`page ${String(at)}`, page));
    });
    expect([status, calls]).toEqual(['completed', 21]);
  });

  it('so may those of a declared saga', () => expectLargeResultsToLast(worker));

  it('a repeated begin holds up no other', async () => {
    const order = client.register(defineSaga('keyed', (s) => s.sleep('rest', 1)));
    const begin = async (dedupeKey: string, more = {}) =>
      (await client.begin(order, { input: null, dedupeKey, ...more })).created;
    await begin('5');
    let waiting: Promise<boolean> | undefined;
    await db.transaction(async (tx) => {
      expect([await begin('5', { tx }), await begin('9', { tx })]).toEqual([false, true]);
      waiting = begin('9');
      for (const key of '1234678') expect(await begin(key)).toBe(true);
    });
    expect(await waiting).toBe(false);
  });
});
