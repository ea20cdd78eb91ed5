// Members of a group that call `broker.subscribe` themselves, and write each message into the ledger behind an inbox.
import { createInbox, inboxSchema } from 'quorate/outbox';
import { migrate } from 'quorate/sql';
import { pgDatabase } from 'quorate/sql/pg';
import { onTestFinished } from 'vitest';
import { poolOf } from './servers.js';
import type { Shop } from './shop.js';

/** Returns the function that starts a member. `before` runs ahead of each effect, and may throw. */
export async function members({ site, stockUrl, record }: Shop) {
  const pool = poolOf(stockUrl);
  onTestFinished(() => pool.end());
  const [db, inbox] = [pgDatabase(pool), createInbox({ consumer: 'mailer' })];
  await migrate(db, inboxSchema);
  return async (group: string, options: object = {}, before?: (n: number) => void) => {
    const { broker, close } = await site.open({ onError: () => undefined });
    const member = { handled: 0, stop: () => subscription.close().then(close) };
    const subscription = await broker.subscribe(
      ['order.placed'],
      group,
      async (message) => {
        before?.(message.payload.n);
        await inbox.transaction(db, message, (tx) => record(tx, message));
        member.handled++;
      },
      { onError: () => undefined, ...options },
    );
    return member;
  };
}
