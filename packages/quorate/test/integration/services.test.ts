// @tier slow
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { freshDatabase } from '@quorate/testing';
import Database from 'better-sqlite3';
import pg from 'pg';
import { NonRetryableError, type Quorate, quorate, type Subscribers } from 'quorate';
import { memoryBroker } from 'quorate/brokers';
import { memoryBackend } from 'quorate/distributed-lock/memory';
import { OnOutboxEvent, QUORATE, quorateModule } from 'quorate/nestjs';
import { listDead } from 'quorate/outbox';
import { expect, it, onTestFinished, vi } from 'vitest';

it('stores a backlog in batches, and adds three round trips to each call of a subscriber', async () => {
  const db = new pg.Pool({ connectionString: (await freshDatabase('postgres')).url });
  onTestFinished(() => db.end());
  const shared = { db, broker: memoryBroker(), start: false, retention: false } as const;
  await using orders = await quorate({
    ...shared,
    schema: 'orders',
    service: 'orders',
    publishes: ['placed'],
  });
  await using stock = await quorate({
    ...shared,
    service: 'stock',
    subscribes: { placed: (tx) => tx.query('select 1 as reserved') },
  });
  const events = Array.from({ length: 100 }, (_, payload) => ({ topic: 'placed', payload }));
  await orders.db.transaction((tx) => orders.outbox.publish(tx, events));
  await orders.drain();

  const query = vi.spyOn(pg.Client.prototype, 'query');
  onTestFinished(() => query.mockRestore());
  await stock.drain();
  const open = new Map<unknown, string[]>();
  const committed: string[][] = [];
  for (const [at, [given]] of (query.mock.calls as unknown as [string | { text: string }][]).entries()) {
    const [client, text] = [query.mock.contexts[at], typeof given === 'string' ? given : given.text];
    const texts = text.startsWith('begin') ? [text] : [...(open.get(client) ?? []), text];
    open.set(client, texts);
    if (text === 'commit') committed.push(texts);
  }
  const having = (part: string) => committed.filter((texts) => texts.join().includes(part));
  const trips = having('as reserved').map((texts) => texts.length);
  // A transaction that stalls for seconds also sends heartbeats.
  expect([trips.length, Math.min(...trips)]).toEqual([100, 4]);
  // One that stores the batch, and a few of the relay.
  expect(committed.length - trips.length).toBeLessThan(25);
});

/** A service that subscribes to what it publishes, and the texts of its statements from now on. */
async function counted(placed: NonNullable<Subscribers['placed']>, start: boolean) {
  const db = new pg.Pool({ connectionString: (await freshDatabase('postgres')).url });
  onTestFinished(() => db.end());
  const broker = memoryBroker();
  const stock = await quorate({
    db,
    schema: 'stock',
    broker,
    start,
    service: 'stock',
    subscribes: { placed },
  });
  onTestFinished(() => stock.close());
  await stock.drain();
  const query = vi.spyOn(pg.Client.prototype, 'query');
  onTestFinished(() => query.mockRestore());
  const rest = { topic: 'placed', headers: {}, createdAt: 0, attempts: 0, partition: 0, seq: 0 };
  const send = (events: { id: string; key: string }[]) =>
    broker.publish(
      events.map((event) => ({ ...rest, ...event, payload: event.id })),
      new AbortController().signal,
    );
  const texts = () => (query.mock.calls as unknown as [string][]).map(([text]) => text);
  return { stock, send, texts };
}

it('stores the events of one key together, and gives them to a batch subscriber in few round trips', async () => {
  const got: unknown[] = [];
  const { stock, send, texts } = await counted(
    { handleBatch: (_, events) => got.push(...events.map(({ payload }) => payload)) },
    false,
  );
  const ids = Array.from({ length: 1_000 }, (_, n) => String(n));
  await send(ids.map((id) => ({ id, key: 'lamp' })));
  await stock.drain();
  expect(got).toEqual(ids);
  expect(texts().filter((text) => text.includes('into inbox_seen')).length).toBeLessThan(30);
  expect(texts().length).toBeLessThan(300);
});

it('begins a lone event without reading it again, but not behind an event of its key that has failed', async () => {
  const got: unknown[] = [];
  const { stock, send } = await counted(
    {
      maxAttempts: 1,
      handle(_, { id }) {
        if (id === 'bad') throw new NonRetryableError('never');
        got.push(id);
      },
    },
    true,
  );
  // From here on no page has any row.
  const read = stock.db.query.bind(stock.db);
  vi.spyOn(stock.db, 'query').mockImplementation((text, ...rest) =>
    text.includes('fetch_heads') ? Promise.resolve({ rows: [], rowCount: 0 }) : read(text, ...rest),
  );
  const odd = String.raw`it's \ $1 é outbox_message`;
  await send([{ id: odd, key: 'lamp' }]);
  await expect.poll(() => got, { timeout: 20_000 }).toEqual([odd]);
  expect(await stock.inbox('stock').has(stock.db, JSON.stringify([odd, 'placed', '']))).toBe(true);
  await send([{ id: 'bad', key: 'desk' }]);
  await expect.poll(() => listDead(stock.db), { timeout: 20_000 }).toHaveLength(1);
  await send([{ id: 'behind', key: 'desk' }]);
  await send([{ id: 'beside', key: 'sofa' }]);
  await expect.poll(() => got, { timeout: 20_000 }).toEqual([odd, 'beside']);
});

it("gives derived ids in a subscriber's transaction and its savepoints, and random ones in another", async () => {
  const db = new pg.Pool({ connectionString: (await freshDatabase('postgres')).url });
  onTestFinished(() => db.end());
  const ids: string[] = [];
  const event = { topic: 'noted', payload: 1 };
  await using q: Quorate = await quorate({
    db,
    broker: memoryBroker(),
    start: false,
    service: 'stock',
    publishes: ['placed'],
    events: { noted: () => undefined },
    subscribes: {
      async placed(tx) {
        ids.push(...(await q.outbox.publish(tx, event)));
        ids.push(...(await tx.savepoint((inner) => q.outbox.publish(inner, event))));
        ids.push(...(await q.db.transaction((other) => q.outbox.publish(other, event))));
      },
    },
  });
  await q.db.transaction((tx) => q.outbox.publish(tx, { topic: 'placed', payload: 1 }));
  await q.drain();
  const versions = ids.map(
    (id) => /^[\da-f]{8}-[\da-f]{4}-(\d)[\da-f]{3}-[89ab][\da-f]{3}-[\da-f]{12}$/.exec(id)?.[1],
  );
  expect([versions, new Set(ids).size]).toEqual([['8', '8', '7'], 3]);
});

it('a NestJS service subscribes, and publishes a topic that one of its methods handles too', async () => {
  const got: string[] = [];
  class Mailer {
    send(): void {
      got.push('mail');
    }
  }
  OnOutboxEvent('placed')(Mailer.prototype, 'send', {
    ...Object.getOwnPropertyDescriptor(Mailer.prototype, 'send'),
  });
  const broker = memoryBroker();
  const events = quorateModule({
    db: new Database(':memory:'),
    lockBackend: memoryBackend(),
    service: 'orders',
    broker,
    publishes: ['placed'],
    subscribes: { reserved: () => got.push('reserved') },
  });
  await using stock: Quorate = await quorate({
    db: new Database(':memory:'),
    lockBackend: memoryBackend(),
    service: 'stock',
    broker,
    publishes: ['reserved'],
    subscribes: { placed: (tx, { payload }) => stock.outbox.publish(tx, { topic: 'reserved', payload }) },
  });
  // eslint-disable-next-line @typescript-eslint/no-extraneous-class -- a module of Nest
  class Orders {}
  Module({ imports: [events], providers: [Mailer] })(Orders);
  const app = await NestFactory.createApplicationContext(Orders, { logger: false, abortOnError: false });
  onTestFinished(() => app.close());
  const orders = app.get<Quorate>(QUORATE);
  await orders.db.transaction((tx) => orders.outbox.publish(tx, { topic: 'placed', payload: 1 }));
  await expect.poll(() => got.sort()).toEqual(['mail', 'reserved']);
});
