// @tier slow
import { Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { freshDatabase } from '@quorate/testing';
import mongoose from 'mongoose';
import { type Outbox, quorate } from 'quorate';
import { createIdempotency } from 'quorate/http';
import { mongoDatabase, mongoIdempotency } from 'quorate/mongodb';
import { OnOutboxEvent, OUTBOX, QuorateModule, quorateModule } from 'quorate/nestjs';
import { deferred } from 'quorate/runtime';
import { afterAll, expect, it, onTestFinished } from 'vitest';

const fresh = await freshDatabase('mongodb');
const connection = await mongoose.createConnection(fresh.url).asPromise();
afterAll(() => connection.close().then(() => fresh.drop()));
const Order = connection.model('Order', new mongoose.Schema({ item: String }));
await Order.init();

it('lets a request with an idempotency key take effect once, among processes and after a failure', async () => {
  await using q = await quorate({ db: connection, start: false });
  /** Each call stands for another process. */
  const send = (item: string, status: () => Promise<number> = () => Promise.resolve(201)) =>
    createIdempotency({ store: mongoIdempotency(q.db) }).run(
      new Request('http://shop.test/', {
        method: 'POST',
        headers: { 'idempotency-key': '$key' },
        body: item,
      }),
      { scope: 'ann' },
      async (session) => {
        const { id } = await new Order({ item }).save({ session });
        return new Response(id, { status: await status() });
      },
    );
  await expect(send('lamp', () => Promise.reject(new Error('down')))).rejects.toThrow('down');
  expect((await send('lamp', () => Promise.resolve(503))).status).toBe(503);

  const [running, answer] = [deferred(), deferred<number>()];
  const first = send('lamp', () => (running.resolve(), answer.promise));
  await running.promise;
  expect((await send('lamp')).status).toBe(409);
  answer.resolve(201);
  const id = await (await first).text();
  const repeats = await Promise.all([1, 2, 3].map(async () => (await send('lamp')).text()));
  expect([repeats, (await send('desk')).status]).toEqual([[id, id, id], 422]);
  expect((await Order.find()).map((order) => order.id)).toEqual([id]);

  const keys = connection.collection('quorate_idempotency_key');
  const hours = { $round: { $divide: [{ $subtract: ['$expiresAt', '$$NOW'] }, 3_600_000] } };
  expect(await keys.findOne({}, { projection: { hours } })).toMatchObject({ hours: 24 });
  expect(await keys.indexes()).toMatchObject([{}, { key: { expiresAt: 1 }, expireAfterSeconds: 0 }]);
});

const onError = (): void => undefined;
const modules = {
  quorateModule: () => quorateModule({ useFactory: () => ({ db: connection, onError }) }),
  forRoot: () => QuorateModule.forRoot({ relay: { db: mongoDatabase(connection), onError } }),
};

it.for(Object.entries(modules))(
  'repeats only the method of a topic that has failed, under %s of NestJS',
  async ([, module]) => {
    const calls = { mail: 0, bill: 0 };
    const billed = deferred<unknown>();
    class Listeners {
      mail(): void {
        calls.mail++;
      }

      bill({ payload }: { readonly payload: unknown }): void {
        if (++calls.bill === 1) throw new Error('down');
        billed.resolve(payload);
      }
    }
    Injectable()(Listeners);
    for (const name of ['mail', 'bill'])
      OnOutboxEvent('placed')(
        Listeners.prototype,
        name,
        Object.getOwnPropertyDescriptor(Listeners.prototype, name) ?? {},
      );
    class App {
      readonly name = 'shop';
    }
    Module({ imports: [module()], providers: [Listeners] })(App);
    const app = await NestFactory.createApplicationContext(App, { logger: false, abortOnError: false });
    onTestFinished(() => app.close());
    const outbox = app.get<Outbox<{ placed: unknown }, mongoose.ClientSession>>(OUTBOX);
    const payload = new mongoose.Types.ObjectId();
    await connection.transaction((session) => outbox.publish(session, { topic: 'placed', payload }));
    expect([await billed.promise, calls]).toEqual([payload, { mail: 1, bill: 2 }]);
  },
);
