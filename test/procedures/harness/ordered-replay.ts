// The steps of "Replay events in order", which two procedures share.
import { sleep, systemRuntime } from '@quorate/runtime';
import { findPublished } from 'quorate/outbox';
import type { procedure } from './page.js';
import { rowsOf, type Shop } from './shop.js';
import { until } from './traffic.js';

export function orderedReplay(page: ReturnType<typeof procedure>, shop: Shop, since: Date) {
  const orders = { 'postgres://localhost/orders': shop.ordersUrl };
  const stock = { 'postgres://localhost/stock': shop.stockUrl };
  const time = { '2026-03-01T12:00Z': since.toISOString() };
  const run = (part: string, replace: Record<string, string>) => page.run(part, { replace });
  const hasCleared = async (): Promise<boolean> =>
    (await run('outbox lag', { 'amqp://localhost': shop.site.url })) === 'lag: 0' &&
    (await run('outbox clear', stock)) === 'removed: 0';
  return {
    isKept: async () => rowsOf(await run('--until', { ...orders, ...time })).length > 0,
    pauseTopic: () => run('outbox pause', stock),
    async awaitSent(): Promise<void> {
      for (const state of ['dead', 'blocked', 'waiting'])
        await until(
          'all is sent',
          async () => rowsOf(await run('orders --topic', { ...orders, waiting: state })).length === 0,
        );
    },
    clear: () =>
      until('the queue is empty', async () => {
        await run('outbox clear', stock);
        return (await hasCleared()) && (await sleep(systemRuntime, 1_000).then(hasCleared));
      }),
    replay: (service = 'stock') =>
      run('outbox replay', { ...orders, ...time, '--services stock': `--services ${service}` }),
    hasArrived: async () => rowsOf(await run('stock --topic order.placed --limit', stock)).length > 0,
    resumeTopic: () => run('outbox resume', stock),
  };
}

/** Waits until the publisher has kept an event, and returns a time just after the first. */
export async function afterFirstKept(db: Parameters<typeof findPublished>[0]): Promise<Date> {
  await until('an event is kept', async () => (await findPublished(db)).length > 0);
  return new Date((await findPublished(db))[0].publishedAt + 1);
}
