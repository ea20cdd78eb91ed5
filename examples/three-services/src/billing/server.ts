// Writes an invoice for each reservation. NestJS with TypeORM.
import 'reflect-metadata';
import { Controller, Get, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { redisBroker } from 'quorate/brokers/redis';
import { OUTBOX, type Outbox, quorateModule } from 'quorate/nestjs';
import { typeormOn } from 'quorate/sql/typeorm';
import { Column, DataSource, Entity, PrimaryColumn } from 'typeorm';
import { disconnect, env, pool, redis } from '../connections.js';
import { type Events, schemas } from '../schemas.js';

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
  subscribes: {
    async 'stock.reserved'(tx, { payload: { id, cents } }) {
      await typeormOn(tx, source, (manager) => manager.insert(Invoice, { id, cents }));
      await app.get<Outbox<Events>>(OUTBOX).publish(tx, { topic: 'invoice.sent', payload: { id } });
    },
  },
  onClosed: () => broker.close().then(() => Promise.all([source.destroy(), disconnect()])),
});

@Module({ imports: [events], controllers: [BillingController] })
class BillingModule {}

const app = await NestFactory.create(BillingModule);
await app.enableShutdownHooks().listen(env.PORT, '127.0.0.1');
