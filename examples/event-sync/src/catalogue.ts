// The service that owns the products. It changes them in PostgreSQL, and an event commits with each change.
import { createOutbox, createRelay, outboxSchema } from '@quorate/outbox-and-event-sync';
import { systemRuntime } from '@quorate/runtime';
import { migrate } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import pg from 'pg';
import { PRODUCTS, type ProductEvents } from './product.js';
import { serviceArguments } from './service.js';

const { broker, changes, database } = await serviceArguments();
const db = pgDatabase(new pg.Pool({ connectionString: database, max: 12 }));
await migrate(db, outboxSchema);

const relay = createRelay<ProductEvents>({ db, publish: broker.publish });
await relay.start();

const outbox = createOutbox<ProductEvents>();
const random = (below: number): number => Math.floor(systemRuntime.random() * below);

async function change(): Promise<void> {
  await db.transaction(async (tx) => {
    const { rows } = await tx.query<ProductEvents['product.changed']>(
      'update product set cents = $2, version = version + 1 where id = $1 returning id, name, cents, version',
      [1 + random(PRODUCTS), 100 + random(10_000)],
    );
    for (const payload of rows)
      await outbox.publish(tx, { topic: 'product.changed', key: String(payload.id), payload });
  });
}

// The row locks wait for the last commits of a catalogue that was killed, so that the count is exact.
const { rows: products } = await db.query<{ version: number }>('select version from product for share');
let left = products.reduce((rest, { version }) => rest - version, changes);

/** Makes the changes that are left, with four clients at a time. */
async function work(): Promise<void> {
  const client = async (): Promise<void> => {
    while (left > 0) {
      left--;
      await change();
      relay.wake();
    }
  };
  await Promise.all(Array.from({ length: 4 }, client));
}

await work();
process.on('message', (more: number) => {
  left = more;
  void work();
});
