import { BranchRefused, saga } from '@quorate/tcc-saga';
import { simulateSaga, type WorldTools } from '@quorate/tcc-saga/simulate';
import { CATALOGUE } from '../src/catalogue.ts';

interface Order {
  readonly sku: string;
  readonly address: 'known' | 'unknown';
}

/** The mistakes that can be planted into the copy of the shop. */
const FAULTS = {
  'a refund that is not idempotent': 'refund',
  'a step that checks the stock before it reserves': 'stock',
} as const;

type Fault = (typeof FAULTS)[keyof typeof FAULTS] | undefined;

/** Places orders in a copy of the shop, in memory, with one of each article in stock. */
function copyOfTheShop({ participant, delay }: WorldTools, fault: Fault) {
  const { sku, price } = CATALOGUE[0];
  const shop = { stock: 1, shipped: 0, money: 0 };
  const [inventory, payment, shipping] = [participant(), participant(), participant()];
  const order = saga<Order>('order')
    .step('inventory', {
      run: async (call) => {
        if (fault === 'stock') {
          const left = shop.stock;
          await delay();
          if (left < 1) throw new BranchRefused('out of stock');
          await inventory(call, () => {
            shop.stock--;
          });
        } else {
          await inventory(call, () => {
            if (shop.stock < 1) throw new BranchRefused('out of stock');
            shop.stock--;
          });
        }
      },
      compensate: (call) =>
        inventory(call, () => {
          shop.stock++;
        }),
    })
    .step('payment', {
      run: (call) => payment(call, () => void (shop.money += price)),
      compensate: async (call) => {
        const refund = (): void => void (shop.money -= price);
        if (fault === 'refund') refund();
        else await payment(call, refund);
      },
    })
    .step('shipping', {
      run: (call) =>
        shipping(call, () => {
          if (call.input.address === 'unknown') throw new BranchRefused('no such address');
          shop.shipped++;
        }),
      pivot: true,
    });
  const check = (): string | undefined => {
    if (shop.stock < 0 || shop.stock + shop.shipped !== 1)
      return `there was one ${sku}; ${String(shop.shipped)} were shipped, and ${String(shop.stock)} are left`;
    if (shop.money !== shop.shipped * price)
      return `${String(shop.shipped)} were shipped for ${String(price)} cents each, and the shop has ${String(shop.money)}`;
    return undefined;
  };
  const inputs: Order[] = [
    { sku, address: 'known' },
    { sku, address: 'known' },
    { sku, address: 'unknown' },
  ];
  return { saga: order, inputs, check };
}

/** Breaks copies of the shop with planted faults, and shows how. Returns 0 if each fault was found and the right shop survived. */
export async function runSimulation(say: (line: string) => void): Promise<number> {
  say('Three customers order the last one of an article, while processes are killed and calls are lost.');
  const healthy = await simulateSaga((tools) => copyOfTheShop(tools, undefined));
  say(`\nThe shop as it is: ${healthy.broken?.what ?? `survived ${String(healthy.runs)} runs`}.`);
  let missed = healthy.broken === undefined ? 0 : 1;
  for (const [name, fault] of Object.entries(FAULTS)) {
    const { broken, runs } = await simulateSaga((tools) => copyOfTheShop(tools, fault));
    say(`\nWith ${name}:`);
    if (broken === undefined) {
      missed++;
      say(`  nothing was found in ${String(runs)} runs`);
      continue;
    }
    const schedule =
      broken.schedule.length === 0 ? 'without any fault' : `when this happens: ${broken.schedule.join('; ')}`;
    say(`  ${broken.what},\n  ${schedule}\n`);
    say(broken.draw().replaceAll(/^/gm, '  '));
  }
  return missed === 0 ? 0 : 1;
}
