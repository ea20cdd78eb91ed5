import { BranchRefused, saga } from '@quorate/tcc-saga';
import type { WorldSetup } from '@quorate/tcc-saga/simulate';

interface Order {
  readonly price: number;
  /** Whether the carrier knows the address. */
  readonly known: boolean;
}

/** A shop with one kettle left and three customers, one of them at an unknown address, and perhaps a fault. */
export function shop(planted: 'none' | 'refunds twice' | 'checks before it reserves'): WorldSetup {
  return ({ delay, participant }) => {
    const stock = { free: 1, sold: 0 };
    const money = { customers: 300, shop: 0 };
    const [inventory, bank, carrier] = [participant(), participant(), participant()];
    const order = saga<Order>('order')
      .step('reserve', {
        run: async (call) => {
          if (planted === 'checks before it reserves') {
            const { free } = stock;
            await delay();
            if (free < 1) throw new BranchRefused('sold out');
            await inventory(call, () => {
              stock.free--;
            });
            return;
          }
          await inventory(call, () => {
            if (stock.free < 1) throw new BranchRefused('sold out');
            stock.free--;
          });
        },
        compensate: (call) =>
          inventory(call, () => {
            stock.free++;
          }),
      })
      .step('pay', {
        run: ({ input, ...call }) =>
          bank(call, () => {
            money.customers -= input.price;
            money.shop += input.price;
          }),
        compensate: async ({ input, ...call }) => {
          const refund = (): void => {
            money.customers += input.price;
            money.shop -= input.price;
          };
          if (planted === 'refunds twice') refund();
          else await bank(call, refund);
        },
      })
      .step('ship', {
        pivot: true,
        run: (call) =>
          carrier(call, () => {
            if (!call.input.known) throw new BranchRefused('no such street');
            stock.sold++;
          }),
      });
    return {
      saga: order,
      inputs: [
        { price: 60, known: true },
        { price: 60, known: true },
        { price: 60, known: false },
      ],
      check(outcomes) {
        const sold = outcomes.filter(({ status }) => status === 'completed').length;
        if (stock.free < 0) return `${String(stock.free)} kettles are left`;
        if (stock.free + stock.sold !== 1 || stock.sold !== sold) return `kettles: ${JSON.stringify(stock)}`;
        if (money.shop !== 60 * sold || money.customers !== 300 - 60 * sold)
          return `money: ${JSON.stringify(money)} after ${String(sold)} sales`;
        return undefined;
      },
    };
  };
}
