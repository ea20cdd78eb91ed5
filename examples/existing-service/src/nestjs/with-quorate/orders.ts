import { Body, Controller, Headers, Inject, Post, Req, Res } from '@nestjs/common';
import {
  createIdempotency,
  createWebhookSecret,
  type Idempotency,
  receiveWebhooks,
  type TransactionRunner,
} from 'quorate/http';
import { type NestRequest, type NestResponse, respond } from 'quorate/http/nestjs';
import { OnOutboxEvent, QUORATE, type Quorate, type TopicMessage } from 'quorate/nestjs';
import { prismaTransaction } from 'quorate/sql/prisma';
import { config } from '../../config.ts';
import { sendMail } from '../../providers.ts';
import type { Invoice, Prisma } from '../generated/client.ts';
import { PrismaService } from '../prisma.service.ts';

/** Routes whose callers repeat themselves: orders of clients, and webhooks of the payment provider. */
@Controller()
export class OrdersController {
  readonly #idempotency: Idempotency<Prisma.TransactionClient>;
  readonly #takePayment: (request: Request) => Promise<Response>;

  constructor(prisma: PrismaService, @Inject(QUORATE) q: Quorate) {
    const transaction: TransactionRunner<Prisma.TransactionClient> = (work) =>
      prisma.$transaction((tx) => work(prismaTransaction(tx), tx), { timeout: 30_000 });
    this.#idempotency = createIdempotency({ transaction, schema: 'invoices' });
    this.#takePayment = receiveWebhooks<{ data: { invoice: number } }, Prisma.TransactionClient>({
      transaction,
      inbox: q.inbox('payments'),
      secret: config.webhookSecret ?? createWebhookSecret(),
      async handle(tx, { payload }) {
        const invoice = await tx.invoice.update({
          where: { id: payload.data.invoice },
          data: { status: 'paid' },
        });
        await q.outbox.publish(prismaTransaction(tx), { topic: 'invoice.paid', payload: invoice });
      },
    });
  }

  /** The gateway in front of the service has authenticated the customer. */
  @Post('orders')
  order(
    @Req() req: NestRequest,
    @Res() res: NestResponse,
    @Headers('x-customer') customer: string,
    @Body('cents') cents: number,
  ): Promise<void> {
    return respond(req, res, (request) =>
      this.#idempotency.run(request, { scope: customer }, async (tx) =>
        Response.json(await tx.invoice.create({ data: { customer, cents } }), { status: 201 }),
      ),
    );
  }

  @Post('webhooks/payments')
  payment(@Req() req: NestRequest, @Res() res: NestResponse): Promise<void> {
    return respond(req, res, this.#takePayment);
  }

  @OnOutboxEvent('invoice.paid')
  async receipt({ payload: { id, customer } }: TopicMessage<'invoice.paid', Invoice>): Promise<void> {
    await sendMail(customer, `Invoice ${id} is paid`);
  }
}
