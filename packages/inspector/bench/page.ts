// How long the page takes to show 10,000 sagas from PostgreSQL in Chromium, beside only reading them; and the work that an
// inspector causes while it is open and closed.
import { monitorEventLoopDelay } from 'node:perf_hooks';
import { createInspector, eventFeed } from '@quorate/inspector';
import { sagaPanel } from '@quorate/inspector/sagas';
import { eventChannel, systemRuntime } from '@quorate/runtime';
import { migrate } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import { createCoordinator, saga, tccSagaSchema } from '@quorate/tcc-saga';
import { startPostgres } from '@quorate/testing';
import { median, ratio, readable, reportNote, reportTable } from '@quorate/testing/bench';
import { launchChromium } from '@quorate/testing/chromium';
import pg from 'pg';

const SAGAS = 10_000;
const ROUNDS = 5;
const TOKEN = 'only-for-this-benchmark';

const server = await startPostgres({ databases: ['sagas'] });
const pool = new pg.Pool({ connectionString: server.database('sagas') }).on('error', () => undefined);
const db = pgDatabase(pool);
await migrate(db, tccSagaSchema);
const step = { run: () => 'done', compensate: () => undefined };
const order = saga<{ email: string }>('order').step('reserve', step).step('pay', step);
const coordinator = createCoordinator({ db, definitions: [order] });
await db.transaction(async (tx) => {
  for (let n = 0; n < SAGAS; n++)
    await coordinator.begin(order, { tx, input: { email: `customer-${n}@example.org` } });
});
const inspector = createInspector({ token: TOKEN, panels: [sagaPanel(coordinator)] });
const address = `${String(await inspector.listen(0))}?token=${TOKEN}`;
const browser = await launchChromium();
const page = await browser.newPage();

const shows = (rows: number): Promise<unknown> =>
  page.evaluate(`(async () => {
    while (document.getElementById('range')?.textContent !== 'page 1, ${rows} row${rows === 1 ? '' : 's'}') await new Promise(requestAnimationFrame);
    await new Promise(requestAnimationFrame);
  })()`);
const cases = Object.entries<() => Promise<unknown>>({
  'only reading all (the limit)': () => coordinator.list({ unfinished: true, limit: SAGAS }),
  'opening the page, first 100': () => page.goto(`${address}#Sagas`).then(() => shows(100)),
  'all on one page': () =>
    page
      .getByLabel('Rows of a page')
      .selectOption(String(SAGAS))
      .then(() => shows(SAGAS)),
  'finding one by its content': async () => {
    await page.fill('#search', 'customer-7777@');
    await page.keyboard.press('Enter');
    await shows(1);
  },
}).map(([name, run]) => ({ name, run, times: [] as number[], stalls: [] as number[] }));

for (let round = 0; round < ROUNDS; round++) {
  for (const { run, times, stalls } of cases) {
    const delays = monitorEventLoopDelay({ resolution: 2 });
    delays.enable();
    const startedMs = systemRuntime.monotonic();
    await run();
    times.push(systemRuntime.monotonic() - startedMs);
    delays.disable();
    stalls.push(delays.max / 1e6);
  }
}
reportTable(
  `${SAGAS} sagas, PostgreSQL ${server.version}, Chromium ${browser.version()}, medians of ${ROUNDS} rounds`,
  Object.fromEntries(
    cases.map(({ name, times, stalls }) => [
      name,
      {
        ms: readable(median(times)),
        'worst ms': readable(Math.max(...times)),
        '× the limit': ratio(times, cases[0]?.times ?? []).toFixed(2),
        'longest stall of the service, ms': readable(median(stalls)),
      },
    ]),
  ),
);

await browser.close();

const refreshes: number[] = [];
for (let round = 0; round < 21; round++) {
  const startedMs = systemRuntime.monotonic();
  const { body } = await fetch(new URL('?panel=Sagas', address), {
    headers: { authorization: `Bearer ${TOKEN}` },
  });
  for await (const chunk of body ?? []) if (Buffer.from(chunk as Uint8Array).includes('\n\n')) break;
  refreshes.push(systemRuntime.monotonic() - startedMs);
}
reportNote(
  `With the page open, one refresh of 100 rows takes ${readable(median(refreshes))} ms, with database and client.`,
);

const EVENTS = 1_000_000;
const channel = eventChannel('inspector', 'bench');
const stopFeed = eventFeed().start?.();
const startedMs = systemRuntime.monotonic();
for (let n = 0; n < EVENTS; n++) channel.publish({ n });
reportNote(
  `With the page closed, the feed takes ${readable(((systemRuntime.monotonic() - startedMs) * 1e6) / EVENTS)} ns for each event.`,
);
stopFeed?.();

await inspector.close();
await coordinator.close();
await pool.end();
await server.stop();
