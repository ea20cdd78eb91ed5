// The service that owns the products. It changes them in PostgreSQL, and an event commits with each change.
import { createOutbox, createRelay, outboxSchema } from '@quorate/outbox-and-event-sync';
import { migrate, type SqlDatabase } from '@quorate/sql';
import type { Change, Connection } from './brokers.ts';
import type { ProductEvents } from './product.ts';

interface Catalogue {
  setPrice(id: number, cents: number): Promise<void>;
  close(): Promise<void>;
}

export async function startCatalogue(db: SqlDatabase, broker: Connection): Promise<Catalogue> {
  await migrate(db, outboxSchema);
  const outbox = createOutbox<ProductEvents>();
  const relay = createRelay<ProductEvents>({ db, publish: broker.publish });
  await relay.start();
  return {
    async setPrice(id, cents) {
      await db.transaction(async (tx) => {
        const { rows } = await tx.query<Change>(
          'update product set cents = $2, version = version + 1 where id = $1 returning id, name, cents, version',
          [id, cents],
        );
        for (const payload of rows)
          await outbox.publish(tx, { topic: 'product.changed', key: String(id), payload });
      });
      relay.wake();
    },
    close: () => relay.close(),
  };
}
