// @tier night
import { NonRetryableError } from 'quorate/outbox';
import { expect, it } from 'vitest';
import { procedure } from './harness/page.js';
import { eventOf, rowsOf, shop } from './harness/shop.js';
import { traffic, until } from './harness/traffic.js';

const page = procedure('docs/outbox/operations.md#retry-or-skip-a-dead-letter');
const [RETRIED, SKIPPED] = [3, 5];

it.each(['default', 'mail'])('the keys of the subscriber %s continue in order', async (name) => {
  const site = await shop('postgres');
  const env = { DATABASE_URL: site.stockUrl };
  let failures = 0;
  const stock = (poisoned: number[]) => {
    const handle = (tx: unknown, event) => {
      if (!poisoned.includes(event.payload.n)) return site.record(tx, event);
      failures++;
      throw new NonRetryableError(`cannot handle ${event.payload.n}`);
    };
    return site.stock({ subscribes: { 'order.placed': [{ ...(name !== 'default' && { name }), handle }] } });
  };
  const dead = async () => rowsOf(await page.run('--state dead', { env }));
  const letter = async (n: number) => ({
    env,
    replace: { ID: (await dead()).find((row) => row.includes(`cannot handle ${n}`)).split(/\s/)[0] },
  });
  const faulty = await stock([RETRIED, SKIPPED]);
  const orders = await site.orders();
  const requests = traffic((n) => orders.publish(eventOf(n)));
  await until('both are dead', async () => (await dead()).length === 2);
  await requests.more();
  expect(await page.run('outbox show', await letter(SKIPPED))).toContain(`n=${SKIPPED}`);

  // Mishap: the retry comes before the fix.
  await page.run('outbox retry', await letter(RETRIED));
  await until('it is dead again', async () => failures === 3 && (await dead()).length === 2);

  await stock([SKIPPED]);
  await faulty.die();
  await page.run('outbox retry', await letter(RETRIED));
  await page.run('outbox skip', await letter(SKIPPED));
  await requests.more();

  await requests.stop();
  await site.ledger.expectClean(requests.accepted.filter((n) => n !== SKIPPED));
  await site.expectTomorrow();
  expect(await dead()).toEqual([]);
});
