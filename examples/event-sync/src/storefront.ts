// The service that shows the products. It keeps a copy in MariaDB, in step with the events. Several of it share the work.
import { createInbox, inboxSchema } from '@quorate/outbox-and-event-sync';
import { retry, systemRuntime } from '@quorate/runtime';
import { migrate } from '@quorate/sql';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { createPool } from 'mysql2/promise';
import type { ProductMessage } from './brokers.js';
import { serviceArguments } from './service.js';

const { broker, database, run } = await serviceArguments();
const db = mysqlDatabase(createPool({ uri: database, connectionLimit: 8 }));
await migrate(db, inboxSchema);
const inbox = createInbox({ consumer: 'storefront' });

// An event may arrive twice, and changes the copy once: the inbox commits with it.
async function apply(message: ProductMessage): Promise<void> {
  const { id, name, cents, version } = message.payload;
  await db.transaction((tx) =>
    inbox.once(tx, message, async () => {
      // The last two columns are for the audit: how many events took effect, and how many out of order.
      await tx.query(
        `insert into product (id, name, cents, version, events, disordered) values (?, ?, ?, ?, 1, ?)
         on duplicate key update disordered = disordered + (values(version) <> version + 1),
           name = values(name), cents = values(cents), version = values(version), events = events + 1`,
        [id, name, cents, version, version === 1 ? 0 : 1],
      );
    }),
  );
  process.send?.('applied');
}

// All storefronts work, each on its share of the products.
const options = { partitioned: true, concurrency: 8 };
// Joining can fail while other members come and go.
await retry(systemRuntime, () => broker.subscribe(['product.changed'], `storefront-${run}`, apply, options), {
  attempts: 10,
});
process.send?.('subscribed');
