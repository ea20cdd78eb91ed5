import 'reflect-metadata';
import { Body, Controller, Injectable, Module, Param, ParseIntPipe, Post } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { config } from '../../config.ts';
import { chargeCard, sendMail, sendReport } from '../../providers.ts';
import type { Invoice } from '../generated/client.ts';
import { PrismaService } from '../prisma.service.ts';

@Injectable()
class Invoices {
  constructor(private readonly prisma: PrismaService) {}

  async create(data: { customer: string; cents: number }): Promise<Invoice> {
    const invoice = await this.prisma.invoice.create({ data });
    await this.mail(invoice);
    return invoice;
  }

  async mail({ id, customer, cents }: Invoice): Promise<void> {
    await sendMail(customer, `Invoice ${id}: ${cents} cents`);
  }

  async charge(id: number): Promise<void> {
    const { customer, cents, status } = await this.prisma.invoice.findUniqueOrThrow({ where: { id } });
    if (status === 'paid') return;
    await chargeCard(customer, cents);
    await this.prisma.invoice.update({ where: { id }, data: { status: 'paid' } });
  }

  @Cron(config.reportAt)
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

@Module({
  imports: [ScheduleModule.forRoot()],
  controllers: [InvoicesController],
  providers: [Invoices, PrismaService],
})
class AppModule {}

const app = await NestFactory.create(AppModule, { logger: ['error'] });
app.enableShutdownHooks();
await app.listen(config.port);
