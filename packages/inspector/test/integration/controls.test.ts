// @tier slow
import { createInspector, listPanel, type Panel } from '@quorate/inspector';
import { schedulePanel } from '@quorate/inspector/jobs';
import { createSchedules, outboxSchema } from '@quorate/outbox';
import { migrate } from '@quorate/sql';
import { sqliteDatabase } from '@quorate/sql/sqlite';
import { launchChromium } from '@quorate/testing/chromium';
import Database from 'better-sqlite3';
import { expect, it, onTestFinished, vi } from 'vitest';

const TOKEN = 'a-token-that-nobody-guesses';

async function enter(panel: Panel, rights: string[] = []) {
  const inspector = createInspector({ token: TOKEN, panels: [panel], rights });
  onTestFinished(() => inspector.close());
  const browser = await launchChromium();
  onTestFinished(() => browser.close());
  const page = await browser.newPage();
  page.setDefaultTimeout(120_000);
  const stream = page.waitForResponse(/\?panel=/);
  await page.goto(`${String(await inspector.listen(0))}?token=${TOKEN}#${panel.name}`);
  return { page, stream: await stream };
}

it('shows schedules with each size of page, and acts on all of them', async () => {
  const db = sqliteDatabase(new Database(':memory:'));
  await migrate(db, outboxSchema);
  await using schedules = createSchedules({ db });
  const schedule = { everyMs: 3_600_000, event: { topic: 'report.due', payload: null } };
  for (let n = 0; n < 1_001; n++) await schedules.set(`report/${n}`, schedule);
  const { page } = await enter(schedulePanel(schedules), ['schedules.remove']);
  const range = () => page.locator('#range').textContent();

  await expect.poll(range).toBe('page 1, 100 rows');
  await page.getByLabel('Rows of a page').selectOption('1000');
  await expect.poll(range).toBe('page 1, 1000 rows');
  await page.getByRole('button', { name: 'Next page' }).click();
  await expect.poll(range).toBe('page 2, 1 row');
  await page.getByLabel('Rows of a page').selectOption('10000');
  await expect.poll(range).toBe('page 1, 1001 rows');

  await page.getByLabel('all that match').check();
  await page.getByRole('button', { name: 'Remove' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Remove' }).click();
  await expect.poll(() => page.locator('#result').textContent()).toBe('Remove: 1001 done');
  expect(await schedules.list()).toEqual([]);
});

it('takes a slash that is typed into the text of an action, and asks nginx not to buffer its stream', async () => {
  const run = vi.fn();
  const fields = [{ name: 'payload', label: 'Payload', freeText: true }];
  const panel = listPanel({
    name: 'Orders',
    columns: ['id'],
    list: () => ({ rows: [{ id: 'a', cells: { id: 'a' } }] }),
    follow: () => ({ rows: [] }),
    actions: { signal: { right: 'signal', inRow: true, fields, run } },
  });
  const { page, stream } = await enter(panel, ['signal']);
  expect(stream.headers()['x-accel-buffering']).toBe('no');

  await page.getByRole('button', { name: 'signal a' }).click();
  await page.getByLabel('Payload').pressSequentially('"orders/7"');
  await page.getByRole('dialog').getByRole('button', { name: 'signal' }).click();
  await expect.poll(() => run.mock.calls).toEqual([['a', { payload: '"orders/7"' }]]);
});
