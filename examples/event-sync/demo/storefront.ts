// A process with a storefront. For the audit, it counts the events that took effect, and those that came out of order.
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { createPool } from 'mysql2/promise';
import { saveProduct, startStorefront } from '../src/storefront.ts';
import { serviceArguments } from './service.ts';

const { broker, database, run } = await serviceArguments();
const db = mysqlDatabase(createPool({ uri: database, connectionLimit: 8 }));
await startStorefront(db, broker, `storefront-${run}`, async (tx, change) => {
  await saveProduct(tx, change);
  await tx.query(
    'update product set disordered = disordered + (version <> events + 1), events = events + 1 where id = ?',
    [change.id],
  );
  process.send?.('applied');
});
process.send?.('subscribed');
