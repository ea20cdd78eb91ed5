// @tier slow
// The statements that reach a driver, as its instrumentation and the wrappers of users see them.
import { createInbox } from '@quorate/outbox';
import { defineParticipant } from '@quorate/tcc-saga';
import { freshDatabase } from '@quorate/testing';
import mysql from 'mysql2';
import pg from 'pg';
import { defineSaga, defineTask, quorate } from 'quorate';
import { expect, it, onTestFinished, vi } from 'vitest';
import { z } from 'zod';

const QUIET = { start: false, retention: false } as const;
const SECRET = 'jane@example.com';

async function poolOn(server: 'postgres' | 'mysql') {
  const { url } = await freshDatabase(server);
  const pool = server === 'mysql' ? mysql.createPool(url).promise() : new pg.Pool({ connectionString: url });
  onTestFinished(async () => {
    vi.restoreAllMocks();
    await pool.end();
  });
  return pool;
}

it.each(['postgres', 'mysql'] as const)(
  'on %s, no text has a payload, input, result or error',
  async (server) => {
    const db = await poolOn(server);
    const contract = defineParticipant('pay', { input: z.string(), output: z.string() });
    const order = defineSaga('order', async (s, [round]: [number, string]) => {
      await s.step('pay', contract.via(served.perform).each([SECRET]));
      (await s.receive('ask')).reply(SECRET);
      return round === 0 ? s.continueAs([1, SECRET]) : SECRET;
    });
    const failing = () => Promise.reject(new Error(SECRET));
    const mail = defineTask('mail', failing, { retry: { attempts: 1 } });
    await using q = await quorate({
      ...QUIET,
      db,
      sagas: [order],
      tasks: [mail],
      events: { placed: { maxAttempts: 1, handle: failing } },
      onError: () => undefined,
    });
    const served = q.participant(contract, { secret: false, run: () => SECRET, compensate: () => undefined });
    const { prototype } = (mysql as unknown as { PoolConnection: { prototype: mysql.Connection } })
      .PoolConnection;
    const spies = [
      vi.spyOn(pg.Client.prototype, 'query'),
      vi.spyOn(prototype, 'query'),
      vi.spyOn(prototype, 'execute'),
    ];

    await q.inbox('accounts').transaction(q.db, 'signup', () => SECRET);
    await q.db.transaction((tx) => q.outbox.publish(tx, { topic: 'placed', payload: SECRET }));
    await q.task(mail).begin({ input: SECRET });
    const { id } = await q.coordinator.begin(order, { input: [0, SECRET] });
    for (const dedupeKey of ['a', 'b']) await q.coordinator.signal(id, 'ask', SECRET, { dedupeKey });
    await q.drain();

    expect((await q.coordinator.wait(id)).status).toBe('completed');
    const texts = spies.flatMap((spy) => spy.mock.calls.map(([statement]) => JSON.stringify(statement)));
    expect(texts.length).toBeGreaterThan(20);
    const forms = [SECRET, Buffer.from(SECRET).toString('hex')];
    expect(texts.filter((text) => forms.some((form) => text.includes(form)))).toEqual([]);
  },
);

it("a wrapper's first statement in an inbox gets its values as in any transaction", async () => {
  await using q = await quorate({ ...QUIET, db: await poolOn('postgres') });
  const { db } = q;
  const wrapper: typeof db = {
    dialect: db.dialect,
    query: db.query.bind(db),
    session: db.session.bind(db),
    transaction: (work, options) =>
      db.transaction(async (tx) => {
        await tx.query(`select set_config('app.claims', $1, true)`, [{ sub: 'jane' }]);
        return work(tx);
      }, options),
  };
  const { result } = await createInbox({ consumer: 'billing' }).transaction(
    wrapper,
    'first',
    async (tx) => (await tx.query(`select current_setting('app.claims') as claims`)).rows,
  );
  expect(result).toEqual([{ claims: '{"sub":"jane"}' }]);
});
