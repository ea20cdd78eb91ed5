import 'reflect-metadata';
import { Interval } from '@nestjs/schedule';
import { createLocks } from '@quorate/distributed-lock';
import { memoryBackend } from '@quorate/distributed-lock/memory';
import { LOCKS, OncePerTick } from '@quorate/nestjs';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { expect, it } from 'vitest';

const INTERVAL_MS = 60_000;

it.each(['above', 'below'])(
  'with @Interval %s it, replicas that started at different times run a job once in each interval',
  async (place) => {
    const runtime = createVirtualRuntime();
    const backend = memoryBackend({ runtime });
    const runs: number[] = [];
    class Jobs {
      readonly [LOCKS] = createLocks(backend, { runtime });

      bill(): Promise<void> {
        runs.push(runtime.monotonic());
        return Promise.resolve();
      }
    }
    const decorators = [Interval(INTERVAL_MS), OncePerTick() as MethodDecorator];
    const descriptor = Object.getOwnPropertyDescriptor(Jobs.prototype, 'bill') ?? {};
    for (const decorate of place === 'above' ? decorators.reverse() : decorators)
      decorate(Jobs.prototype, 'bill', descriptor);
    Object.defineProperty(Jobs.prototype, 'bill', descriptor);

    const replicas = [new Jobs(), new Jobs(), new Jobs()];
    for (let tick = 0; tick < 4; tick++)
      for (const replica of replicas) {
        void replica.bill();
        await runtime.advance(INTERVAL_MS / replicas.length);
      }
    expect(runs.map((at) => at - (runs[0] ?? 0))).toEqual([0, 1, 2, 3].map((tick) => tick * INTERVAL_MS));
  },
);
