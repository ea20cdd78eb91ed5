import 'reflect-metadata';
import { NestFactory } from '@nestjs/core';
import { OnOutboxEvent, type OnOutboxEventOptions, QuorateModule } from '@quorate/nestjs';
import { createOutbox, inboxSchema, outboxSchema } from '@quorate/outbox';
import { migrate, type SqlDatabase } from '@quorate/sql';
import { openDatabase } from '@quorate/sql/internal/open-database';
import { expect, it, onTestFinished } from 'vitest';

const rateLimit = { limit: 2, perMs: 3_600_000 };

/** Starts an application with two methods for one topic, of which three events are waiting. */
async function start(options: Record<'first' | 'second', OnOutboxEventOptions | undefined>) {
  const { database, close } = await openDatabase('sqlite::memory:');
  onTestFinished(close);
  const db = database as SqlDatabase;
  for (const schema of [outboxSchema, inboxSchema]) await migrate(db, schema);
  const outbox = createOutbox();
  const messages = [1, 2, 3].map((payload) => ({ topic: 'mail', payload }));
  await db.transaction((tx) => outbox.publish(tx, messages));
  const calls: string[] = [];
  class Mailer {
    first(): void {
      calls.push('first');
    }

    second(): void {
      calls.push('second');
    }
  }
  for (const name of ['first', 'second'] as const) {
    const method = Object.getOwnPropertyDescriptor(Mailer.prototype, name) ?? {};
    OnOutboxEvent('mail', options[name])(Mailer.prototype, name, method);
  }
  const imports = [QuorateModule.forRoot({ relay: { db } })];
  const settings = { logger: false, abortOnError: false } as const;
  const app = await NestFactory.createApplicationContext({ module: Mailer, imports }, settings);
  return { app, calls, pending: async () => (await outbox.status(db)).pending };
}

it('the options of one method with OnOutboxEvent hold for the whole topic', async () => {
  const { app, calls, pending } = await start({ first: undefined, second: { rateLimit } });
  await expect.poll(pending, { timeout: 60_000 }).toBeLessThan(2);
  await app.close();
  expect([calls.toSorted(), await pending()]).toEqual([['first', 'first', 'second', 'second'], 1]);
}, 90_000);

it('options of two methods for one topic are refused', async () => {
  await expect(start({ first: { rateLimit }, second: { concurrency: 1 } })).rejects.toThrow(
    'options for mail must be given by one method',
  );
});
