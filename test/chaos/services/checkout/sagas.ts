// The checkout inside the services, with default options.
import { rmSync } from 'node:fs';
import { createServer } from 'node:http';
import { BranchRefused, defineParticipant, defineSaga, type Quorate } from 'quorate';
import type { FunctionSaga } from 'quorate/tcc-saga';
import { z } from 'zod';
import { SOLD_OUT, type Wiring } from './plan.js';

interface Order {
  readonly skus: readonly string[];
  readonly cents: number;
}

const secret = 'shared by the three services';
const STOCK = defineParticipant('stock', { input: z.object({ purchase: z.string(), sku: z.string() }) });
const PAYMENTS = defineParticipant('payments', {
  input: z.object({ purchase: z.string(), cents: z.number() }),
  output: z.string(),
});

export function checkoutOf(service: string, { gatewayUrl }: Wiring): FunctionSaga<Order, string> {
  const stock = STOCK.at(`${gatewayUrl}/stock`, { secret });
  const payments = PAYMENTS.at(`${gatewayUrl}/payments`, { secret: false });
  const end = 'update purchase set outcome = $2, receipt = $3 where id = $1';
  return defineSaga(
    'checkout',
    async (s, { skus, cents }: Order) => {
      const purchase = `${service}/${s.id}`;
      await s.step('reserve', stock.each(skus.map((sku) => ({ purchase, sku }))));
      return s.step('charge', { run: payments.step({ purchase, cents }).run, pivot: true });
    },
    {
      onCompleted: (tx, { id, status, result }) => tx.query(end, [id, status, result]),
      onCompensated: (tx, { id, status, errors }) => tx.query(end, [id, status, JSON.stringify(errors)]),
    },
  );
}

/** Begins the checkout of one to three lines, which are often equal. */
export async function beginCheckout(
  q: Pick<Quorate, 'db' | 'coordinator'>,
  checkout: FunctionSaga<Order, string>,
  random: () => number,
): Promise<void> {
  const sku = (): string => (random() < 0.1 ? SOLD_OUT : `sku-${Math.floor(2 * random())}`);
  const input = {
    skus: Array.from({ length: 1 + Math.floor(3 * random()) }, sku),
    cents: Math.ceil(1_000 * random()),
  };
  await q.db.transaction(async (tx) => {
    const { rows } = await tx.query<{ id: number }>(
      'insert into purchase (skus, cents) values ($1, $2) returning id',
      [input.skus, input.cents],
    );
    await q.coordinator.begin(checkout, { tx, id: String(rows[0]?.id), input });
  });
}

export function serveStock(q: Pick<Quorate, 'participant'>, { socket }: Wiring): void {
  const move = 'insert into movement values ($1, $2, $3)';
  const { handler } = q.participant(STOCK, {
    secret,
    exposeErrors: true,
    async run(tx, { input }) {
      await tx.query(move, [input.purchase, input.sku, 1]);
      if (input.sku === SOLD_OUT) throw new BranchRefused('sold out');
    },
    compensate: (tx, { input }) => tx.query(move, [input.purchase, input.sku, -1]),
  });
  rmSync(socket, { force: true });
  createServer((request, response) => void handler(request, response)).listen(socket);
}
