import { Controller, Get, Inject, Module, Param, Post } from '@nestjs/common';
import { Pool } from 'pg';
import { OnOutboxEvent, OUTBOX, quorateModule, WithLock } from 'quorate/nestjs';
import type { Outbox, TopicMessage } from 'quorate/outbox';
import { pgDatabase } from 'quorate/sql/pg';

const pool = new Pool({ connectionString: process.env.DATABASE_URL });
const db = pgDatabase(pool);

@Controller()
export class Orders {
  readonly #mails: string[] = [];

  constructor(@Inject(OUTBOX) private readonly outbox: Outbox) {}

  @Post('orders/:item')
  @WithLock((item: string) => `order/${item}`)
  async place(@Param('item') item: string): Promise<void> {
    await db.transaction((tx) => this.outbox.publish(tx, { topic: 'order.placed', payload: item }));
  }

  @OnOutboxEvent('order.placed')
  sendMail({ payload }: TopicMessage<'order.placed', string>): void {
    this.#mails.push(payload);
  }

  @Get('mails')
  mails(): string[] {
    return this.#mails;
  }
}

@Module({ imports: [quorateModule({ db, onClosed: () => pool.end() })], controllers: [Orders] })
export class AppModule {}
