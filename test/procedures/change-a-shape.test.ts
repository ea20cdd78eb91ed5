// @tier night
import { withOlderShape } from 'quorate';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { quorateCommand } from './harness/command.js';
import { procedure } from './harness/page.js';
import { eventOf, rowsOf, shop, warnings } from './harness/shop.js';
import { traffic, until } from './harness/traffic.js';

const planned = procedure('docs/brokers/shapes.md#deploy-a-new-shape');
const early = procedure('docs/brokers/shapes.md#if-the-publisher-came-first');

const inEuros = z.object({ key: z.string(), n: z.number(), euros: z.number() });
const inCents = z.object({ key: z.string(), n: z.number(), cents: z.number() });
const both = withOlderShape(inCents, inEuros, ({ key, n, euros }) => ({ key, n, cents: 100 * euros }));

async function services() {
  const site = await shop('postgres');
  const subscriber = (paid: unknown) => site.stock({ schemas: { paid }, subscribes: { paid: site.record } });
  const publisher = async (paid: unknown) => ({
    ...(await site.orders({ schemas: { paid }, publishes: ['paid'] })),
    amount: paid === inEuros ? { euros: 1 } : { cents: 100 },
  });
  const fleet = [await subscriber(inEuros), await subscriber(inEuros)];
  let orders = await publisher(inEuros);
  const requests = traffic((n) => {
    const event = eventOf(n, 'paid');
    return orders.publish({ ...event, payload: { ...event.payload, ...orders.amount } });
  });
  await requests.more();
  return {
    ...site,
    requests,
    env: { DATABASE_URL: site.stockUrl },
    deploySubscriber: async (at: number): Promise<void> => {
      await (at === 0 ? fleet[at].die() : fleet[at].stop());
      fleet[at] = await subscriber(both);
      await requests.more();
    },
    deployPublisher: async (shape: unknown): Promise<void> => {
      const last = orders;
      orders = await publisher(shape);
      await requests.more();
      await last.stop();
    },
  };
}

it('a field is renamed, the subscribers first', async () => {
  const { requests, ledger, env, deploySubscriber, deployPublisher, expectTomorrow } = await services();
  for (const at of [0, 1]) await deploySubscriber(at);
  // Mishap: the publisher is rolled back once.
  for (const shape of [inCents, inEuros, inCents]) await deployPublisher(shape);

  await requests.stop();
  await ledger.expectClean(requests.accepted);
  await expectTomorrow();
  expect(await planned.run('outbox status', { env })).toMatch(/^dead: 0$/m);
});

it('the events of a publisher that came first take effect in order', async () => {
  const { site, requests, ledger, env, deploySubscriber, deployPublisher } = await services();
  const dead = async () => rowsOf(await early.run('--state dead', { env }));
  await deployPublisher(inCents);
  await until('there are dead letters', async () => (await dead()).length > 0);

  // Mishap: the operator tries the wrong command, and follows its advice while an old replica still runs.
  await deploySubscriber(0);
  const warned = warnings();
  await quorateCommand(['outbox', 'redrive', '--broker', site.url, '--group', 'stock']);
  await expect.poll(() => warned.join()).toMatch(/NOTHING_REDRIVEN.*`quorate outbox replay`/);
  await quorateCommand(['outbox', 'replay'], env);
  await requests.more();

  await deploySubscriber(1);
  await early.run('outbox replay', { env });
  await requests.more();

  await requests.stop();
  await ledger.expectClean(requests.accepted);
  expect(await dead()).toEqual([]);
});
