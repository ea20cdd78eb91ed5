import 'reflect-metadata';
import { NestFactory } from '@nestjs/core';
import { createLocks } from '@quorate/distributed-lock';
import { once } from '@quorate/distributed-lock/cron';
import { memoryBackend } from '@quorate/distributed-lock/memory';
import { QuorateModule } from '@quorate/nestjs';
import { deferred } from '@quorate/runtime';
import { createCoordinator, memoryStore, saga } from '@quorate/tcc-saga';
import { expect, it } from 'vitest';

it('at the end a job finishes, and sagas run for as long as requests may', async () => {
  const order = saga('order').step('pay', { run: () => 1, compensate: 'none' });
  const coordinator = createCoordinator({ db: memoryStore(), definitions: [order] });
  const locks = createLocks(memoryBackend());
  const seen: string[] = [];
  const [begun, ending] = [deferred(), deferred()];
  class App {
    onModuleDestroy(): void {
      setImmediate(() => ending.resolve());
    }

    // The last hook before NestJS waits for the requests under way.
    async beforeApplicationShutdown(): Promise<void> {
      const { id } = await coordinator.begin(order, { input: {} });
      seen.push((await coordinator.wait(id)).status);
    }
  }
  const imports = [QuorateModule.forRoot({ coordinator, locks })];
  const app = await NestFactory.createApplicationContext({ module: App, imports }, { logger: false });
  const job = once(locks, 'nightly', async () => {
    begun.resolve();
    await ending.promise;
    seen.push('job');
  });
  await begun.promise;
  await Promise.all([app.close(), job]);
  expect(seen).toEqual(['job', 'completed']);
  await expect(coordinator.begin(order, { input: {} })).rejects.toMatchObject({ code: 'COORDINATOR_CLOSED' });
});
