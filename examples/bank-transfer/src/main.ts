// Moves money from the account in PostgreSQL to the one in MariaDB: npm start -- --protocol saga --amount 25
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { integerOption, randomId, systemRuntime } from '@quorate/runtime';
import { createBank, moneyIn, openBank, TOTAL } from './bank.ts';
import { protocols } from './protocol.ts';

const { values } = parseArgs({
  options: { protocol: { type: 'string', default: 'saga' }, amount: { type: 'string', default: '25' } },
});
const amount = integerOption('--amount', Number(values.amount), { min: -TOTAL, max: TOTAL });
const protocol = Object.hasOwn(protocols, values.protocol) ? protocols[values.protocol] : undefined;
if (protocol === undefined) {
  console.error(`--protocol is one of ${Object.keys(protocols).join(', ')}, not ${values.protocol}`);
  process.exit(2);
}
const { DATABASE_URL: postgres, MYSQL_URL: mysql } = process.env;
if (!postgres || !mysql) {
  console.error(
    'Start PostgreSQL and MariaDB or MySQL, and set DATABASE_URL and MYSQL_URL to an empty database on each.',
  );
  process.exit(2);
}

const bank = openBank({ postgres, mysql });
await createBank(bank);
// With 3pc and log, this process is the only member of its group.
const transfers = await protocol(bank, {
  self: 'bank',
  peers: { bank: '127.0.0.1:0' },
  directory: join('data', values.protocol),
});

const balances = async (): Promise<string> =>
  `${await moneyIn(bank.postgres)} in PostgreSQL, ${await moneyIn(bank.mysql)} in MariaDB`;

try {
  console.log(`before: ${await balances()}`);
  await transfers.transfer(randomId(systemRuntime), amount);
  await transfers.settle();
  console.log(`after: ${await balances()}`);
} finally {
  await transfers.close();
  await bank.close();
}
