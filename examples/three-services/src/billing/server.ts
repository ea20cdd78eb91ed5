// Writes an invoice for each order within the credit limit. NestJS with TypeORM.
import 'reflect-metadata';
import { Controller, Get, Module, Post, Req, Res } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import type { Request, Response } from 'express';
import { redisBroker } from 'quorate/brokers/redis';
import { BranchRefused, QUORATE, type Quorate, quorateModule } from 'quorate/nestjs';
import { typeormOn } from 'quorate/sql/typeorm';
import { Column, DataSource, Entity, PrimaryColumn } from 'typeorm';
import { disconnect, env, pool, redis } from '../connections.ts';
import { type Events, invoices, schemas } from '../schemas.ts';

const CREDIT_LIMIT = 100_000;

@Entity('invoice')
class Invoice {
  @PrimaryColumn('text') id!: string;
  @Column('int') cents!: number;
}

const source = await new DataSource({
  type: 'postgres',
  url: env.DATABASE_URL,
  entities: [Invoice],
}).initialize();

@Controller('billing')
class BillingController {
  @Post()
  call(@Req() request: Request, @Res() response: Response): Promise<void> {
    return served.handler(request, response);
  }

  @Get()
  list(): Promise<Invoice[]> {
    return source.manager.find(Invoice, { order: { id: 'asc' } });
  }
}

const broker = redisBroker(redis);
const events = quorateModule({
  db: pool,
  schema: 'quorate',
  service: 'billing',
  broker,
  schemas,
  publishes: ['invoice.sent'],
  onClosed: () => broker.close().then(() => Promise.all([source.destroy(), disconnect()])),
});

@Module({ imports: [events], controllers: [BillingController] })
class BillingModule {}

const app = await NestFactory.create(BillingModule);
const q = app.get<Quorate<Events>>(QUORATE);
const served = q.participant(invoices, {
  secret: env.CALL_SECRET,
  async run(tx, { input: { id, cents } }) {
    if (cents > CREDIT_LIMIT) throw new BranchRefused('above the credit limit');
    await typeormOn(tx, source, (manager) => manager.insert(Invoice, { id, cents }));
    await q.outbox.publish(tx, { topic: 'invoice.sent', payload: { id } });
  },
  compensate: 'none',
});
await app.enableShutdownHooks().listen(env.PORT, '127.0.0.1');
