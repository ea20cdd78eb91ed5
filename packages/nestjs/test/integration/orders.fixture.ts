// An ordinary NestJS application with everything that the module gives. Its parent starts several of them.
import 'reflect-metadata';
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { fileURLToPath } from 'node:url';
import { Controller, Inject, Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import {
  type ClientProxy,
  ClientsModule,
  EventPattern,
  MessagePattern,
  RpcException,
} from '@nestjs/microservices';
import { Cron, ScheduleModule, SchedulerRegistry } from '@nestjs/schedule';
import { createLocks, type Locks } from '@quorate/distributed-lock';
import { redisBackend } from '@quorate/distributed-lock/redis';
import {
  COORDINATOR,
  LOCKS,
  lockSignal,
  OncePerTick,
  OnOutboxEvent,
  OUTBOX,
  QuorateModule,
  WithLock,
} from '@quorate/nestjs';
import { QuorateClient, QuorateServer } from '@quorate/nestjs/microservices';
import type { Outbox, TopicMessage } from '@quorate/outbox';
import { sleep, systemRuntime } from '@quorate/runtime';
import { pgDatabase } from '@quorate/sql/pg';
import { BranchRefused, type Coordinator, createCoordinator, defineTcc } from '@quorate/tcc-saga';
import { endWithParent } from '@quorate/testing/child';
import { createMemoryNetwork, createTransport } from '@quorate/transport';
import { Redis } from 'ioredis';
import pg from 'pg';
import { lastValueFrom } from 'rxjs';

const pool = new pg.Pool({ connectionString: process.env['DATABASE_URL'] });
const db = pgDatabase(pool);
const network = createMemoryNetwork();
const stock = createTransport(network.link('stock'));
const orders = createTransport(network.link('orders'));

const note = (what: string, detail: string | number): Promise<unknown> =>
  pool.query('insert into notes (what, detail) values ($1, $2)', [what, String(detail)]);

/** From the fourth order on, the printer has no paper until the test brings some. */
async function hasPaper(order: number): Promise<boolean> {
  return order < 4 || (await pool.query("select 1 from notes where what = 'paper'")).rows.length > 0;
}

@Injectable()
class Orders {
  constructor(
    @Inject(OUTBOX) private readonly outbox: Outbox<{ 'order.placed': { id: number } }>,
    @Inject(LOCKS) private readonly locks: Locks,
  ) {}

  /** Adds one to a counter without a transaction: only the lock keeps two replicas apart. */
  @WithLock((order: number) => `order/${String(order)}`, { waitMs: 60_000 })
  async count(order: number, by: number): Promise<void> {
    const { rows } = await pool.query<{ total: number }>('select total from counters where id = $1', [order]);
    await sleep(systemRuntime, 2);
    await pool.query('update counters set total = $1 where id = $2', [(rows[0]?.total ?? 0) + by, order]);
    if (lockSignal()?.aborted !== false) throw new Error('the lock was lost');
  }

  async place(id: number): Promise<void> {
    await db.transaction((tx) =>
      this.outbox.publish(tx, { topic: 'order.placed', key: 'all', payload: { id } }),
    );
    await this.locks.using(`placed/${String(id)}`, () => note('placed', id));
  }
}

@Injectable()
class Mailer {
  #failures = 0;

  @OnOutboxEvent('order.placed')
  async mail({ payload }: TopicMessage<'order.placed', { id: number }>): Promise<void> {
    await note('mail', payload.id);
  }

  @OnOutboxEvent('order.placed')
  async invoice({ payload }: TopicMessage<'order.placed', { id: number }>): Promise<void> {
    if (this.#failures++ === 0 || !(await hasPaper(payload.id)))
      throw new Error('the printer is out of paper');
    await note('invoice', payload.id);
  }
}

/** The decorators in either order. The test fires the jobs, on all replicas at once. */
@Injectable()
class Jobs {
  @Cron('0 3 * * *', { name: 'invoices', waitForCompletion: true })
  @OncePerTick({ atLeastMs: 600_000 })
  async closeMonth(): Promise<void> {
    await note('job', 'invoices');
  }

  @OncePerTick({ name: 'another name', atLeastMs: 600_000 })
  @Cron('0 3 * * *', { name: 'reminders', waitForCompletion: true })
  async remind(): Promise<void> {
    await note('job', 'reminders');
  }
}

@Injectable()
class Booking {
  readonly #booking;

  constructor(@Inject(COORDINATOR) private readonly coordinator: Coordinator) {
    this.#booking = coordinator.register(
      defineTcc<{ seats: number }>({
        name: 'booking',
        deadlineMs: 200_000,
        branches: {
          seats: {
            try: ({ input }) => {
              if (input.seats > 2) throw new BranchRefused('sold out');
            },
            confirm: () => undefined,
            cancel: () => undefined,
          },
        },
      }),
    );
  }

  async book(seats: number): Promise<void> {
    const { id } = await this.coordinator.begin(this.#booking, { input: { seats } });
    await note('booking', (await this.coordinator.wait(id)).status);
  }
}

@Controller()
class Stock {
  @MessagePattern({ cmd: 'reserve' })
  reserve(apples: number): { reserved: number } {
    if (apples > 3) throw new RpcException({ code: 'OUT_OF_STOCK', left: 3 });
    return { reserved: apples };
  }

  @EventPattern('stock.counted')
  async counted(apples: number): Promise<void> {
    await note('counted', apples);
  }
}

@Injectable()
class Shop {
  constructor(@Inject('STOCK') private readonly client: ClientProxy) {}

  async buy(apples: number): Promise<void> {
    const answer: unknown = await lastValueFrom(this.client.send({ cmd: 'reserve' }, apples)).catch(
      (error: unknown) => error,
    );
    await note('bought', JSON.stringify(answer));
    await lastValueFrom(this.client.emit('stock.counted', apples), { defaultValue: undefined });
  }
}

@Module({
  imports: [
    ScheduleModule.forRoot(),
    ClientsModule.register([
      {
        name: 'STOCK',
        customClass: QuorateClient,
        options: { transport: orders, to: 'stock', timeoutMs: 30_000 },
      },
    ]),
    QuorateModule.forRootAsync({
      useFactory: () => {
        const redis = new Redis(process.env['REDIS_URL'] ?? '');
        return {
          locks: createLocks(redisBackend(redis, { prefix: process.env['DATABASE_URL'] ?? '' })),
          // An event waits for paper however long the test takes to bring it.
          relay: { db, maxAttempts: Infinity, backoff: { minMs: 1, maxMs: 100 }, onError: () => {} },
          coordinator: createCoordinator({ db }),
          onClosed: async () => {
            await note('closed', process.pid);
            await pool.end();
            await orders.close();
            redis.disconnect();
          },
        };
      },
    }),
  ],
  controllers: [Stock],
  providers: [Orders, Mailer, Jobs, Booking, Shop],
})
class App {}

const app = await NestFactory.createMicroservice(App, {
  strategy: new QuorateServer(stock),
  logger: ['error', 'warn'],
});
app.enableShutdownHooks();
await app.listen();

const calls: Record<string, (value: number) => Promise<void>> = {
  count: (by) => app.get(Orders).count(1, by),
  place: (id) => app.get(Orders).place(id),
  book: (seats) => app.get(Booking).book(seats),
  buy: (apples) => app.get(Shop).buy(apples),
  tick: async () => {
    const jobs = app.get(SchedulerRegistry).getCronJobs().values();
    await Promise.all([...jobs].map((job) => job.fireOnTick()));
  },
};
endWithParent();
process.on('message', ({ call, value }: { call: string; value: number }) => {
  void calls[call]?.(value).then(
    () => process.send?.({ call, value }),
    (error: unknown) => process.send?.({ call, value, error: String(error) }),
  );
});

const nest = createRequire(fileURLToPath(import.meta.resolve('@nestjs/core'))).resolve(
  '@nestjs/core/package.json',
);
const { version } = JSON.parse(readFileSync(nest, 'utf8')) as { version: string };
process.send?.({ ready: version });
