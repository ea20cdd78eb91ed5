// One service: sells articles from a stock that it shares with the others, and keeps its own copy.
import { ReplicationError } from '@quorate/replication-adapters';
import { sqlStore } from '@quorate/replication-adapters/sql';
import { describeError, errorCode, sleep, systemRuntime } from '@quorate/runtime';
import { pgDatabase } from '@quorate/sql/pg';
import { createTransport } from '@quorate/transport';
import { createTcpLink } from '@quorate/transport/tcp';
import { Pool } from 'pg';
import { ARTICLES, BASKET_MS, CALL, CUSTOMERS, ORDER_MS, SERVICES, type Stock } from '../src/stock.ts';
import type { Command, Report, Start, Task } from './protocol.ts';
import { listReservations, release, reserve } from '../src/reservations.ts';
import { openShelves } from '../src/shelves.ts';

const settings = (await new Promise((resolve) => process.once('message', resolve))) as Start;
const { self, clusterId, secret } = settings;
const report = (message: Report, sent = (): void => undefined): void => {
  // Without a callback, the end of the demo would be an uncaught error here.
  process.send?.(message, undefined, {}, sent);
};

const link = createTcpLink({ self, clusterId, auth: { secret }, listen: { port: 0 } });
const shelves = await openShelves(
  settings,
  createTransport(link),
  () => sqlStore(pgDatabase(new Pool({ connectionString: settings.databaseUrl }))),
  (orders) =>
    // The store gives up the writes when this resolves, so a SIGKILL must not find the report unsent.
    new Promise((resolve) => {
      report({ type: 'taken back', orders }, () => {
        resolve();
      });
    }),
);

let { selling } = settings;
let orders = 0;

/** Every customer reserves a piece. Most pay at once; some have it set aside, and some walk away. */
async function visit(article: string, order: string, customer: number): Promise<void> {
  const type = (['set aside', 'abandoned'] as const)[orders % 10];
  const { version, degraded } = await reserve(
    shelves.data,
    article,
    order,
    type === 'abandoned' ? BASKET_MS : ORDER_MS,
  );
  if (type !== undefined) {
    report({ type, order, degraded });
    return;
  }
  const confirmed = await shelves.sell({ article, order, customer, reservation: version });
  if (confirmed === undefined) {
    await release(shelves.data, order);
    report({ type: 'sold out' });
  } else report({ type: 'sold', order, degraded: confirmed.degraded });
}

async function serve(customer: number): Promise<void> {
  while (selling) {
    const article = ARTICLES[Math.floor(systemRuntime.random() * ARTICLES.length)] ?? '';
    // A restarted process must not reuse an order number.
    const order = `${self}-${String(process.pid)}-${String(++orders)}`;
    try {
      await visit(article, order, customer);
    } catch (error) {
      // Another service was quicker, or too few can be reached at the moment: the customer is told to try again.
      if (!(error instanceof ReplicationError)) throw error;
    }
    await sleep(systemRuntime, systemRuntime.random() * 400);
  }
}

/** A service that is cut off may not know. */
const count = (): Promise<Stock> =>
  Promise.all([shelves.count(), listReservations(shelves.data)]).then(
    ([articles, reservations]) => ({ articles, ...reservations }),
    (error: unknown) => ({ failure: describeError(error), articles: {}, reserved: [], expiring: 0 }),
  );

async function run(task: Task): Promise<void> {
  if (task !== 'replace') return shelves.run?.(task);
  const [add, remove] = [SERVICES.slice(3), SERVICES.slice(2, 3)];
  await shelves.data.changeMembers({ add, remove }, CALL);
}

const served = Promise.all(Array.from({ length: CUSTOMERS }, (_, customer) => serve(customer)));

process.on('message', (command: Command) => {
  if (command.type === 'peers') link.setPeers(command.peers);
  else if (command.type === 'count') {
    selling = false;
    void served.then(count).then((stock) => {
      report({ type: 'counted', stock });
    });
  } else {
    run(command.type).then(
      () => {
        report({ type: 'task ended' });
      },
      (error: unknown) => {
        // A mistake in this program is not worth another attempt.
        if (errorCode(error) === undefined) throw error;
        report({ type: 'task ended', failure: describeError(error) });
      },
    );
  }
});
process.on('disconnect', () => process.exit(0));
const address = link.address();
report({ type: 'listening', address: `${address?.host ?? ''}:${String(address?.port)}` });
let latest: Stock = { articles: {}, reserved: [], expiring: 0 };
/** Counts for the chart, in at most a tenth of the time: the customers come first. */
const keepCounting = async (): Promise<void> => {
  while (selling) {
    const beganMs = systemRuntime.monotonic();
    latest = await count();
    await sleep(systemRuntime, Math.max(400, 9 * (systemRuntime.monotonic() - beganMs)));
  }
};
const tellStatus = async (): Promise<void> => {
  for (;;) {
    const { role, seq } = shelves.status?.() ?? {
      role: 'peer',
      seq: Object.values(latest.articles).flatMap((article) => article.orders).length,
    };
    report({ type: 'status', status: { role, seq, reservations: latest.reserved.length } });
    await sleep(systemRuntime, 400);
  }
};
await Promise.all([keepCounting(), tellStatus(), served]);
