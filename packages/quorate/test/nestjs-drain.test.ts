import 'reflect-metadata';
import { NestFactory } from '@nestjs/core';
import Database from 'better-sqlite3';
import { defineTask, type Quorate } from 'quorate';
import { memoryBackend } from 'quorate/distributed-lock/memory';
import { OnOutboxEvent, QUORATE, quorateModule } from 'quorate/nestjs';
import { expect, it } from 'vitest';

it.each([
  ['the coordinator', (q: Quorate) => q.coordinator.drain(), ['task']],
  ['the relay', (q: Quorate) => q.relay?.drain(), ['event']],
  ['everything', (q: Quorate) => q.drain(), ['task', 'event']],
])('onModuleDestroy can drain %s', async (_, drain, expected) => {
  const seen: string[] = [];
  const task = defineTask('task', () => seen.push('task'));
  class App {
    @OnOutboxEvent('event')
    handle(): void {
      seen.push('event');
    }

    async onModuleDestroy(): Promise<void> {
      await q.task(task).begin({ input: null });
      await q.db.transaction((tx) => q.outbox.publish(tx, { topic: 'event', payload: 1 }));
      await drain(q);
      // This one is left to another process.
      await q.task(task).begin({ input: null });
    }
  }
  const imports = [
    quorateModule({
      db: new Database(':memory:'),
      lockBackend: memoryBackend(),
      tasks: [task],
      schedules: true,
    }),
  ];
  const app = await NestFactory.createApplicationContext({ module: App, imports }, { logger: false });
  const q = app.get<Quorate>(QUORATE);
  await app.close();
  expect(seen).toEqual(expected);
  await expect(drain(q)).rejects.toThrow(/closed/);
});
