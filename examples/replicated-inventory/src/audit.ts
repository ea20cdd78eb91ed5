import { ARTICLES, type Mode, type Stock, STOCK } from './protocol.js';

/** The services' reports while they ran, and their stock at the end. */
export interface Books {
  readonly mode: Mode;
  readonly copies: readonly Stock[];
  readonly sold: ReadonlyMap<string, { readonly degraded: boolean }>;
  readonly takenBack: ReadonlySet<string>;
}

/** Compares the promises with the stock. Returns a list of errors. */
export function audit({ mode, copies, sold, takenBack }: Books): string[] {
  const faults: string[] = [];
  const [first = {}] = copies;
  if (copies.some((copy) => JSON.stringify(copy) !== JSON.stringify(first))) {
    faults.push('the services do not have the same stock');
  }
  if (Object.keys(first).length === 0) faults.push('a service cannot count its stock');
  for (const article of ARTICLES) {
    const { left = STOCK, orders = [] } = first[article] ?? {};
    if (left + orders.length !== STOCK || left < 0) {
      faults.push(
        `${String(left)} ${article} are left and ${String(orders.length)} sold, of ${String(STOCK)}`,
      );
    }
  }
  const kept = ARTICLES.flatMap((article) => first[article]?.orders ?? []);
  const unique = new Set(kept);
  if (unique.size !== kept.length) faults.push(`${String(kept.length - unique.size)} orders were sold twice`);
  for (const [order, { degraded }] of sold) {
    if (unique.has(order)) continue;
    if (mode !== 'async' && !degraded) faults.push(`order ${order} was confirmed and is lost`);
    else if (!takenBack.has(order)) faults.push(`order ${order} is lost, and nobody was told`);
  }
  return faults;
}
