// One coordinator of the shop, with default options. It imports nothing of the test runner, so a child process can be one too.
import { createTransactionManager, sqlDecisions, sqlParticipant } from '@quorate/atomic-commit';
import { pgDatabase } from '@quorate/sql/pg';
import pg from 'pg';

export type ShopAddresses = Readonly<Record<'orders' | 'stock' | 'log', string>>;

export function openShop({ orders, stock, log }: ShopAddresses, afterDecision?: (id: string) => void) {
  const pools = [orders, stock, log].map((url) =>
    new pg.Pool({ connectionString: url }).on('error', () => undefined),
  );
  const [ordersDb, stockDb, logDb] = pools.map((pool) => pgDatabase(pool));
  const participants = [sqlParticipant('orders', ordersDb), sqlParticipant('stock', stockDb)];
  const decisions = sqlDecisions(logDb);
  const decide = decisions.decide.bind(decisions);
  decisions.decide = async (decision, wanted, options) => {
    const outcome = await decide(decision, wanted, options);
    if (wanted === 'commit') afterDecision?.(decision.id);
    return outcome;
  };
  const errors = [];
  const manager = createTransactionManager({
    name: 'shop',
    participants,
    decisions,
    onError: ({ cause }) => errors.push(cause),
  });
  let stopped: Promise<unknown> | undefined;
  return {
    /** The causes of what `onError` was given. */
    errors,
    order: (n: number) =>
      manager.atomic(participants, async (branches) => {
        for (const tx of branches) await tx.query('insert into ledger (key, n) values ($1, $2)', [`${n}`, n]);
      }),
    async stop(): Promise<void> {
      await (stopped ??= manager.close().then(() => Promise.all(pools.map((pool) => pool.end()))));
    },
  };
}
