// @tier night
import { defineSaga, defineTask } from 'quorate';
import { expect, it } from 'vitest';
import { ledgerIn } from './harness/ledger.js';
import { procedure } from './harness/page.js';
import { database, replica, sql } from './harness/servers.js';
import { traffic, until } from './harness/traffic.js';

procedure('docs/quorate/personal-data.md#erase-one-person');

async function tablesWith(url: string, text: string): Promise<string[]> {
  const tables = await sql(url, `select tablename from pg_tables where schemaname = 'quorate'`);
  const parts = tables.map(
    ({ tablename: one }) => `select '${one}' as name from quorate.${one} t where t::text like $1`,
  );
  return (await sql(url, `${parts.join(' union ')} order by 1`, [`%${text}%`])).map(({ name }) => name);
}

it("one person's content goes, and the work of the others goes on", async () => {
  const url = await database();
  const [mails, orders, events] = [
    await ledgerIn(url, 'mails'),
    await ledgerIn(url, 'orders'),
    await ledgerIn(url),
  ];
  const once =
    (ledger: typeof mails) =>
    (tx, { input: { n } }) =>
      ledger.record(tx, { key: `${n}`, n });
  const welcome = defineTask('welcome', ({ address }) => `sent to ${address}`, {
    onCompleted: once(mails),
  });
  const order = defineSaga(
    'order',
    async (s, { address, isSlow }) => {
      await s.child('mail', greet, { input: address });
      await s.sleep('packing', isSlow ? 3_600_000 : 200);
    },
    { onCompleted: once(orders) },
  );
  const greet = defineSaga('greet', (s, address: string) => s.step('greet', { run: () => address }));
  const news = (message) =>
    q.inbox('news').transaction(q.db, message, async (tx) => {
      await events.record(tx, { key: message.key, n: message.payload.n });
      return message.payload.address;
    });
  const options = {
    schema: 'quorate',
    tasks: [welcome],
    sagas: [order, greet],
    events: { news },
    relay: { keepPublishedMs: 86_400_000 },
    schedules: true,
  };
  const [{ q, publish }, doomed] = [await replica(url, options), await replica(url, options)];
  let isErasing = false;
  const ofOthers: number[] = [];
  const requests = traffic(
    async (n) => {
      const user = n % 2 === 0 && !isErasing ? '42' : '7';
      const isSlow = user === '42' && n % 4 === 0;
      const [input, labels] = [{ n, isSlow, address: `user${user}@example.com` }, { user }];
      const delay = isSlow && { delayMs: 3_600_000 };
      await publish({ topic: 'news', key: `user-${user}`, payload: input, ...delay });
      await q.task(welcome).begin({ input, labels, ...delay });
      await q.coordinator.begin(order, { input, labels });
      if (user === '7') ofOthers.push(n);
    },
    { everyMs: 80 },
  );
  const digest = { topic: 'digest', key: 'user-42', payload: 'user42@example.com' };
  await q.schedules.set('digest', { cron: '0 0 1 6 *', event: digest });
  await requests.more();
  expect((await tablesWith(url, 'user42@')).length).toBeGreaterThan(3);

  isErasing = true;
  await doomed.die();
  await requests.more(2);
  const erase = () => q.erase({ key: 'user-42', labels: { user: '42' } });
  // Mishap: two erasures run at once.
  const [first] = await Promise.all([erase(), erase()]);
  expect(first.living.sagas).not.toEqual([]);
  await until('nothing living', async () => {
    const { living } = await erase();
    for (const { topic, id } of living.events) await q.topics.remove(topic, id);
    for (const id of living.schedules) await q.schedules.remove(id);
    for (const { id, status } of living.sagas) if (status === 'running') await q.coordinator.cancel(id);
    return Object.values(living).flat().length === 0;
  });
  expect(await tablesWith(url, 'user42@')).toEqual([]);

  await requests.more(5);
  await requests.stop();
  for (const ledger of [mails, orders, events]) await ledger.expectClean(ofOthers);
  expect(requests.failed).toEqual([]);
});
