import 'reflect-metadata';
import { Body, Controller, Inject, Injectable, Module, Param, ParseIntPipe, Post } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { Pool } from 'pg';
import {
  OncePerTick,
  OnOutboxEvent,
  OUTBOX,
  type Outbox,
  quorateModule,
  type TopicMessage,
  WithLock,
} from 'quorate/nestjs';
import { prismaTransaction } from 'quorate/sql/prisma';
import { config } from '../../config.ts';
import { chargeCard, sendMail, sendReport } from '../../providers.ts';
import type { Invoice } from '../generated/client.ts';
import { PrismaService } from '../prisma.service.ts';
import { OrdersController } from './orders.ts';

@Injectable()
class Invoices {
  constructor(
    private readonly prisma: PrismaService,
    @Inject(OUTBOX) private readonly outbox: Outbox,
  ) {}

  async create(data: { customer: string; cents: number }): Promise<Invoice> {
    return this.prisma.$transaction(async (tx) => {
      const invoice = await tx.invoice.create({ data });
      await this.outbox.publish(prismaTransaction(tx), { topic: 'invoice.created', payload: invoice });
      return invoice;
    });
  }

  @OnOutboxEvent('invoice.created', { rateLimit: { limit: 5, perMs: 1_000 } })
  async mail({ payload: { id, customer, cents } }: TopicMessage<'invoice.created', Invoice>): Promise<void> {
    await sendMail(customer, `Invoice ${id}: ${cents} cents`);
  }

  @WithLock((id: number) => `invoice/${id}`)
  async charge(id: number): Promise<void> {
    const { customer, cents, status } = await this.prisma.invoice.findUniqueOrThrow({ where: { id } });
    if (status === 'paid') return;
    await chargeCard(customer, cents);
    await this.prisma.invoice.update({ where: { id }, data: { status: 'paid' } });
  }

  @Cron(config.reportAt)
  @OncePerTick({ atLeastMs: 600_000 })
  async reportOpenInvoices(): Promise<void> {
    const open = await this.prisma.invoice.count({ where: { status: 'open' } });
    await sendReport(`${open} invoices are open`);
  }
}

@Controller('invoices')
class InvoicesController {
  constructor(private readonly invoices: Invoices) {}

  @Post()
  create(@Body() body: { customer: string; cents: number }): Promise<Invoice> {
    return this.invoices.create(body);
  }

  @Post(':id/charge')
  charge(@Param('id', ParseIntPipe) id: number): Promise<void> {
    return this.invoices.charge(id);
  }
}

const pool = new Pool({ connectionString: config.databaseUrl });

@Module({
  imports: [
    ScheduleModule.forRoot(),
    quorateModule({ db: pool, schema: 'invoices', onClosed: () => pool.end() }),
  ],
  controllers: [InvoicesController, OrdersController],
  providers: [Invoices, PrismaService],
})
class AppModule {}

const app = await NestFactory.create(AppModule, { logger: ['error'], rawBody: true });
app.enableShutdownHooks();
await app.listen(config.port);
