// Three services, here in one process, each sell an apple from the stock that they share: npm start -- --mode quorum
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { memoryStore, type ReplicaStore } from '@quorate/replication-adapters';
import { sqlStore } from '@quorate/replication-adapters/sql';
import { choiceOption, randomId, sleep, systemRuntime } from '@quorate/runtime';
import { pgDatabase } from '@quorate/sql/pg';
import { createMemoryNetwork, createTransport } from '@quorate/transport';
import { Pool } from 'pg';
import { reserve } from './reservations.ts';
import { openShelves } from './shelves.ts';
import { MODES, ORDER_MS, SERVICES } from './stock.ts';

const { values } = parseArgs({ options: { mode: { type: 'string', default: 'sync' } } });
const mode = choiceOption('--mode', values.mode, MODES);
const members = SERVICES.slice(0, 3);
const folder = mkdtempSync(join(tmpdir(), 'inventory-'));
process.once('exit', () => rmSync(folder, { recursive: true }));
// Between processes, each service would have a link of `createTcpLink` instead.
const network = createMemoryNetwork();

/** The copy of one service: in PostgreSQL at DATABASE_URL, or else in memory. */
async function storeOf(self: string): Promise<ReplicaStore> {
  const url = process.env['DATABASE_URL'];
  return url
    ? sqlStore(pgDatabase(new Pool({ connectionString: url })), { name: `${mode}-${self}` })
    : memoryStore();
}

function takenBack(orders: readonly string[]): Promise<void> {
  console.log(`a failover took back ${orders.join(', ')}`);
  return Promise.resolve();
}

const services = await Promise.all(
  members.map(async (self) => {
    const transport = createTransport(network.link(self));
    return {
      self,
      shelves: await openShelves({ self, members, mode, folder }, transport, () => storeOf(self), takenBack),
    };
  }),
);

const sold: string[] = [];
for (const { self, shelves } of services) {
  const order = `${self}-${randomId(systemRuntime)}`;
  const { version } = await reserve(shelves.data, 'apples', order, ORDER_MS);
  const confirmed = await shelves.sell({ article: 'apples', order, customer: 0, reservation: version });
  if (confirmed !== undefined) sold.push(order);
  console.log(`${self} ${confirmed === undefined ? 'is sold out' : 'sold an apple'}`);
}

for (const { self, shelves } of services) {
  // In most modes, a copy can lag for a moment.
  for (;;) {
    await sleep(systemRuntime, 50);
    const { apples } = await shelves.count();
    if (apples === undefined || sold.some((order) => !apples.orders.includes(order))) continue;
    console.log(`${self} has ${apples.left} apples left`);
    break;
  }
}

await Promise.all(services.map(({ shelves }) => shelves.data.close()));
process.exit();
