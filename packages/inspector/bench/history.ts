// How long each view takes in Chromium, from a new tab to its content, with a million ended sagas in PostgreSQL.
import { createInspector } from '@quorate/inspector';
import { outboxPanel } from '@quorate/inspector/outbox';
import { sagaPanel } from '@quorate/inspector/sagas';
import { outboxSchema } from '@quorate/outbox';
import { systemRuntime } from '@quorate/runtime';
import { migrate } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import { createCoordinator, saga, tccSagaSchema } from '@quorate/tcc-saga';
import { startPostgres } from '@quorate/testing';
import { median, readable, reportTable } from '@quorate/testing/bench';
import { launchChromium } from '@quorate/testing/chromium';
import pg from 'pg';
import { insertEnded } from '../test/integration/ended-sagas.js';

const ENDED = 1_000_000;
const ROUNDS = 3;
const TOKEN = 'only-for-this-benchmark';
/** The address of each view, and an element that is there once it has its content. */
const VIEWS: Readonly<Record<string, readonly [hash: string, ready: string]>> = {
  overview: ['#', 'figure:nth-child(3) canvas'],
  'unfinished sagas': ['#Sagas', 'tbody tr'],
  'completed sagas': ['#Sagas?filter.status=completed', 'tbody tr'],
  'the only compensated one': ['#Sagas?filter.status=compensated', 'tbody tr'],
  'a search by content': ['#Sagas?text=customer-77777%40', 'tbody tr'],
  'the oldest saga': [`#Sagas/old-${ENDED}`, '.timeline'],
  'its business key': [`#?follow=key-${ENDED}`, 'tbody tr'],
};

const server = await startPostgres({ databases: ['sagas'] });
const pool = new pg.Pool({ connectionString: server.database('sagas') }).on('error', () => undefined);
const db = pgDatabase(pool);
for (const set of [tccSagaSchema, outboxSchema]) await migrate(db, set);
// All within the last hour, which is the most work for the charts.
await insertEnded(db, 1, ENDED, systemRuntime.now(), 3);
const order = saga<number>('order').step('pay', { run: () => 'paid', compensate: 'none' });
const coordinator = createCoordinator({ db, definitions: [order] });
await db.transaction(async (tx) => {
  for (let n = 0; n < 200; n++) await coordinator.begin(order, { tx, input: n });
});
await db.query('vacuum analyze saga_instance');
const browser = await launchChromium();

const rows: Record<string, Record<string, string>> = {};
for (const [name, [hash, ready]] of Object.entries(VIEWS)) {
  const times: number[] = [];
  for (let round = 0; round < ROUNDS; round++) {
    // A new inspector has read nothing yet.
    const inspector = createInspector({ token: TOKEN, panels: [sagaPanel(coordinator), outboxPanel(db)] });
    const address = `${String(await inspector.listen(0))}?token=${TOKEN}${hash}`;
    const page = await browser.newPage();
    const startedMs = systemRuntime.monotonic();
    await page.goto(address);
    await page.evaluate(`(async () => {
      while (!document.querySelector(${JSON.stringify(ready)})) await new Promise(requestAnimationFrame);
      await new Promise(requestAnimationFrame);
    })()`);
    times.push(systemRuntime.monotonic() - startedMs);
    await page.close();
    await inspector.close();
  }
  rows[name] = { ms: readable(median(times)), 'worst ms': readable(Math.max(...times)) };
}
reportTable(
  `${ENDED} ended sagas, PostgreSQL ${server.version}, Chromium ${browser.version()}, medians of ${ROUNDS} rounds`,
  rows,
);

await browser.close();
await coordinator.close();
await pool.end();
await server.stop();
