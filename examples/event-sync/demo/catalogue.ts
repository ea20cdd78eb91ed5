// A process with the catalogue, which changes prices at random.
import { systemRuntime } from '@quorate/runtime';
import { pgDatabase } from '@quorate/sql/pg';
import pg from 'pg';
import { startCatalogue } from '../src/catalogue.ts';
import { PRODUCTS } from '../src/product.ts';
import { serviceArguments } from './service.ts';

const { broker, changes, database } = await serviceArguments();
const db = pgDatabase(new pg.Pool({ connectionString: database, max: 12 }));
const catalogue = await startCatalogue(db, broker);
const random = (below: number): number => Math.floor(systemRuntime.random() * below);

// The row locks wait for the last commits of a catalogue that was killed, so that the count is exact.
const { rows: products } = await db.query<{ version: number }>('select version from product for share');
let left = products.reduce((rest, { version }) => rest - version, changes);

/** Makes the changes that are left, with four clients at a time. */
async function work(): Promise<void> {
  const client = async (): Promise<void> => {
    while (left > 0) {
      left--;
      await catalogue.setPrice(1 + random(PRODUCTS), 100 + random(10_000));
    }
  };
  await Promise.all(Array.from({ length: 4 }, client));
}

await work();
process.on('message', (more: number) => {
  left = more;
  void work();
});
