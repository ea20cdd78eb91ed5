// One service: sells articles from a stock that it shares with the others, and keeps its own copy.
import { once } from 'node:events';
import { ReplicationError } from '@quorate/replication-adapters';
import { sleep, systemRuntime } from '@quorate/runtime';
import { createTransport } from '@quorate/transport';
import { createTcpLink } from '@quorate/transport/tcp';
import { ARTICLES, type Command, CUSTOMERS, type Report, type Settings, type Stock } from './protocol.js';
import { openShelves } from './shelves.js';

const [settings] = (await once(process, 'message')) as [Settings];
const { self, clusterId, secret } = settings;
const report = (message: Report): void => {
  // Without a callback, the end of the demo would be an uncaught error here.
  process.send?.(message, undefined, {}, () => undefined);
};

const link = createTcpLink({ self, clusterId, auth: { secret }, listen: { port: 0 } });
const shelves = await openShelves(settings, createTransport(link), (orders) => {
  report({ type: 'taken back', orders });
});

let { selling } = settings;
let orders = 0;

async function serve(customer: number): Promise<void> {
  while (selling) {
    const article = ARTICLES[Math.floor(systemRuntime.random() * ARTICLES.length)] ?? '';
    // A restarted process must not reuse an order number.
    const order = `${self}-${String(process.pid)}-${String(++orders)}`;
    try {
      const confirmed = await shelves.sell(article, order, customer);
      if (confirmed !== undefined) report({ type: 'sold', order, degraded: confirmed.degraded });
    } catch (error) {
      // Another service was quicker, or too few can be reached at the moment: the customer is told to try again.
      if (!(error instanceof ReplicationError)) throw error;
    }
    await sleep(systemRuntime, systemRuntime.random() * 40);
  }
}

/** A service that is cut off may not know. */
const count = (): Promise<Stock> => shelves.count().catch(() => ({}));

const served = Promise.all(Array.from({ length: CUSTOMERS }, (_, customer) => serve(customer)));

process.on('message', (command: Command) => {
  if (command.type === 'peers') link.setPeers(command.peers);
  else if (command.type === 'count') {
    selling = false;
    void served.then(count).then((stock) => {
      report({ type: 'counted', stock });
    });
  } else {
    void shelves.run?.(command.type).then(() => {
      report({ type: 'task done' });
    });
  }
});
process.on('disconnect', () => process.exit(0));
const address = link.address();
report({ type: 'listening', address: `${address?.host ?? ''}:${String(address?.port)}` });
const tellStatus = async (): Promise<void> => {
  for (;;) {
    const { role, seq } = shelves.status?.() ?? {
      role: 'peer',
      seq: Object.values(await count()).flatMap((article) => article.orders).length,
    };
    report({ type: 'status', status: { role, seq } });
    await sleep(systemRuntime, 100);
  }
};
await Promise.all([tellStatus(), served]);
