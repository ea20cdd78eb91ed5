// Compares the orders with the stock and the charges, in plain SQL.
import { CREDIT_LIMIT, SOLD_OUT } from './plan.js';

type Query = (service: 'orders' | 'stock' | 'billing', text: string, values: unknown[]) => Promise<object[]>;

const PURCHASES = `json_to_recordset($1) as p (purchase text, skus text[], cents int, outcome text, receipt text)`;
const IS_GOOD = `cents <= ${CREDIT_LIMIT} and '${SOLD_OUT}' <> all (skus)`;

const CHECKS = [
  ['has not ended', 'orders', `select purchase from ${PURCHASES} where outcome is null`],
  [
    'could have succeeded, but was cancelled',
    'orders',
    `select * from ${PURCHASES} where outcome = 'compensated' and ${IS_GOOD}`,
  ],
  [
    'completed wrongly',
    'orders',
    `select * from ${PURCHASES} where outcome = 'completed' and (not (${IS_GOOD}) or receipt is distinct from purchase)`,
  ],
  [
    'has the wrong stock',
    'stock',
    `select * from
      (select purchase, sku, count(*) as owed from ${PURCHASES}, unnest(skus) as sku where outcome = 'completed' group by 1, 2) as lines
      full join (select purchase, sku, sum(change) as held from movement group by 1, 2) as moved using (purchase, sku)
    where coalesce(owed, 0) <> coalesce(held, 0)`,
  ],
  [
    'has the wrong charges',
    'billing',
    `select * from
      (select purchase, cents from ${PURCHASES} where outcome = 'completed') as owed
      full join (select purchase, sum(cents) as paid from charge group by 1) as charged using (purchase)
    where cents is distinct from paid`,
  ],
] as const;

/** What is wrong or not done yet, and the number of checkouts. */
export async function auditCheckouts(query: Query): Promise<{ findings: string[]; count: number }> {
  const findings: string[] = [];
  const purchases: object[] = [];
  for (const service of ['orders', 'billing'] as const) {
    const own = await query(service, `select $1::text || '/' || id as purchase, * from purchase`, [service]);
    if (own.length === 0) findings.push(`${service} has begun no checkout`);
    purchases.push(...own);
  }
  for (const [what, service, text] of CHECKS)
    for (const row of await query(service, text, [JSON.stringify(purchases)]))
      findings.push(`an order ${what}: ${JSON.stringify(row)}`);
  return { findings, count: purchases.length };
}
