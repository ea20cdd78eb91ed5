import { postgresBroker, queueSchema } from '@quorate/brokers/postgres';
import { deferred } from '@quorate/runtime';
import { migrate } from '@quorate/sql';
import { pgDatabase, pgListener } from '@quorate/sql/pg';
import { freshDatabase } from '@quorate/testing';
import pg from 'pg';
import { expect, it, onTestFinished, vi } from 'vitest';
import { message, NEVER } from './broker-messages.js';

async function openQueue() {
  const database = await freshDatabase('postgres');
  const pool = new pg.Pool({ connectionString: database.url }).on('error', () => {});
  const db = pgDatabase(pool);
  const listener = pgListener(pool);
  onTestFinished(async () => {
    await listener.close();
    await pool.end();
    await database.drop();
  });
  await migrate(db, queueSchema);
  return { db, listener };
}

it('hears of a message that is published while the answer of an empty look is on its way', async () => {
  const { db, listener } = await openQueue();
  const looked = deferred();
  const notified = deferred();
  await listener.listen('quorate_queue', () => notified.resolve());
  const query = db.query.bind(db);
  vi.spyOn(db, 'query').mockImplementation(async (text, ...rest) => {
    const answer = await query(text, ...rest);
    if (JSON.stringify(text).includes('queue_take')) {
      looked.resolve();
      await notified.promise;
    }
    return answer;
  });

  await using broker = postgresBroker(db, { listener, pollMs: 3_600_000 });
  const seen: unknown[] = [];
  await broker.subscribe(['placed'], 'mailer', ({ payload }) => seen.push(payload), { orderBy: 'none' });
  await looked.promise;
  await broker.publish([message('placed', 'a', 1)], NEVER);
  await expect.poll(() => seen).toEqual([1]);
});

it.each([false, true])(
  'keeps the order of a key whose backlog was moved out of the way, over two topics (partitioned: %s)',
  async (partitioned) => {
    const { db } = await openQueue();
    await using broker = postgresBroker(db, { pollMs: 5, leaseMs: 900_000, onError() {} });
    const topics = ['placed', 'paid'];
    await broker.declare(topics, 'mailer');
    const numbers = Array.from({ length: 60 }, (_, n) => n);
    const publish = (key: string, some: number[]) =>
      broker.publish(
        some.map((n) => message(n % 3 === 0 ? 'placed' : 'paid', key, n)),
        NEVER,
      );
    await publish('bad', numbers.slice(0, 40));
    await publish('good', [0]);

    const seen: Record<string, unknown[]> = { bad: [], good: [] };
    let works = false;
    await broker.subscribe(
      topics,
      'mailer',
      async ({ key, payload }) => {
        if (key === 'bad' && !works) throw new Error('not yet');
        seen[key]?.push(payload);
        if (key === 'bad' && payload === 20) await publish('bad', numbers.slice(40));
      },
      { partitioned, maxInFlight: 4, concurrency: 4, retry: { attempts: 1_000_000, minMs: 5, maxMs: 5 } },
    );
    await expect.poll(() => seen['good']).toEqual([0]);
    const { rows } = await db.query(`select from queue_message where lane = 'bad'`);
    expect(rows.length).toBeGreaterThan(30);

    works = true;
    await expect.poll(() => seen['bad']).toEqual(numbers);
  },
);

it('gives a member without order the messages behind those that another is taking', async () => {
  const { db } = await openQueue();
  await using broker = postgresBroker(db, { pollMs: 3_600_000 });
  await broker.declare(['placed'], 'mailer');
  await broker.publish(
    [1, 2, 3, 4, 5].map((n) => message('placed', `k${n}`, n)),
    NEVER,
  );
  const [locked, done] = [deferred(), deferred()];
  const other = db.transaction(async (tx) => {
    await tx.query('select from queue_message order by seq limit 4 for update');
    locked.resolve();
    await done.promise;
  });
  await locked.promise;
  const seen: unknown[] = [];
  try {
    const options = { orderBy: 'none', maxInFlight: 2, concurrency: 2 } as const;
    await broker.subscribe(['placed'], 'mailer', ({ payload }) => seen.push(payload), options);
    await expect.poll(() => seen).toEqual([5]);
  } finally {
    done.resolve();
    await other;
  }
});
