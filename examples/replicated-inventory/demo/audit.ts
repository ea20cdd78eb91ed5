import { ARTICLES, type Mode, type Stock, STOCK } from '../src/stock.ts';
import { reservationKey } from '../src/reservations.ts';

/** The services' reports while they ran, and their stock at the end. */
export interface Books {
  readonly mode: Mode;
  readonly copies: readonly Stock[];
  readonly sold: ReadonlyMap<string, { readonly degraded: boolean }>;
  readonly setAside: ReadonlyMap<string, { readonly degraded: boolean }>;
  readonly abandoned: ReadonlySet<string>;
  readonly takenBack: ReadonlySet<string>;
}

/** Compares the promises with the stock. Returns a list of errors. */
export function audit({ mode, copies, sold, setAside, abandoned, takenBack }: Books): string[] {
  const faults: string[] = [];
  const { articles: first = {}, reserved = [], expiring = 0 } = copies[0] ?? {};
  if (copies.some((copy) => JSON.stringify(copy) !== JSON.stringify(copies[0]))) {
    faults.push('the services do not have the same stock');
  }
  for (const { failure } of copies)
    if (failure !== undefined) faults.push(`a service cannot count its stock: ${failure}`);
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
  for (const [order, { degraded }] of setAside) {
    if (reserved.includes(order)) continue;
    if (mode !== 'async' && !degraded)
      faults.push(`the piece of order ${order} was set aside, and is not listed`);
    else if (!takenBack.has(reservationKey(order)))
      faults.push(`the reservation of ${order} is lost, and nobody was told`);
  }
  if (expiring > 0)
    faults.push(`${String(expiring)} reservations have not expired, or have lost their expiry`);
  // A fail-over that takes a sale back brings its reservation back. Without transactions, a sale that was never confirmed
  // may have stopped before it ended its reservation.
  const isAtomic = !['quorum', 'multi-primary', 'causal'].includes(mode);
  for (const order of reserved) {
    const isSold = unique.has(order) && (isAtomic || sold.has(order));
    if (abandoned.has(order) || isSold) faults.push(`the reservation of ${order} has not ended`);
  }
  return faults;
}
