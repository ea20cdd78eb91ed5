// The service that shows the products. It keeps a copy in MariaDB, in step with the events. Several of it share the work.
import { createInbox, inboxSchema } from '@quorate/outbox-and-event-sync';
import { retry, systemRuntime } from '@quorate/runtime';
import { migrate, type SqlDatabase, type SqlTransaction } from '@quorate/sql';
import type { Change, Connection, ProductMessage } from './brokers.ts';

export async function saveProduct(tx: SqlTransaction, { id, name, cents, version }: Change): Promise<void> {
  await tx.query(
    `insert into product (id, name, cents, version) values (?, ?, ?, ?)
     on duplicate key update name = values(name), cents = values(cents), version = values(version)`,
    [id, name, cents, version],
  );
}

/** Joins the storefronts of `group`, and applies this one's share of the changes. */
export async function startStorefront(
  db: SqlDatabase,
  broker: Connection,
  group: string,
  apply = saveProduct,
): Promise<void> {
  await migrate(db, inboxSchema);
  const inbox = createInbox({ consumer: 'storefront' });
  // An event may arrive twice, and changes the copy once: the inbox commits with it.
  const handle = async (message: ProductMessage): Promise<void> => {
    await db.transaction((tx) => inbox.once(tx, message, () => apply(tx, message.payload)));
  };
  const options = { partitioned: true, concurrency: 8 };
  // Joining can fail while other members come and go.
  await retry(systemRuntime, () => broker.subscribe(['product.changed'], group, handle, options), {
    attempts: 10,
  });
}
