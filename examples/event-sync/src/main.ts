// Runs both services, changes a price in the catalogue, and waits until the storefront has it: npm start -- --broker redis
import { parseArgs } from 'node:util';
import { sleep, systemRuntime } from '@quorate/runtime';
import type { SqlDatabase } from '@quorate/sql';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { pgDatabase } from '@quorate/sql/pg';
import { createPool } from 'mysql2/promise';
import pg from 'pg';
import { brokers } from './brokers.ts';
import { startCatalogue } from './catalogue.ts';
import { startStorefront } from './storefront.ts';

const { broker: name } = parseArgs({ options: { broker: { type: 'string', default: 'postgres' } } }).values;
const choice = brokers[name] ?? refuse(`--broker is one of ${Object.keys(brokers).join(', ')}, not ${name}`);
const { DATABASE_URL, MYSQL_URL, [choice.variable]: brokerUrl } = process.env;
if (!DATABASE_URL || !MYSQL_URL)
  refuse(
    'Start PostgreSQL and MariaDB or MySQL, and set DATABASE_URL and MYSQL_URL to an empty database on each.',
  );
if (!brokerUrl) refuse(`Start the broker for ${name}, and set ${choice.variable}.`);

const source = pgDatabase(new pg.Pool({ connectionString: DATABASE_URL }));
const copy = mysqlDatabase(createPool(MYSQL_URL));
for (const db of [source, copy])
  await db.query(
    'create table if not exists product (id int primary key, name text, cents int, version int)',
  );
await source.query(`insert into product values (1, 'lamp', 4900, 0) on conflict do nothing`);

const broker = await choice.open(brokerUrl, 'products');
// The storefront comes first, because its group must exist before there is anything to publish.
await startStorefront(copy, broker, 'storefront');
const catalogue = await startCatalogue(source, broker);

const cents = (await priceIn(source)) + 100;
await catalogue.setPrice(1, cents);
console.log(`catalogue: the lamp costs ${cents}`);
while ((await priceIn(copy)) !== cents) await sleep(systemRuntime, 50);
console.log(`storefront: the lamp costs ${cents}`);

await catalogue.close();
process.exit();

async function priceIn(db: SqlDatabase): Promise<number> {
  const { rows } = await db.query<{ cents: number }>('select cents from product where id = 1');
  return rows[0]?.cents ?? 0;
}

function refuse(problem: string): never {
  console.error(problem);
  process.exit(2);
}
