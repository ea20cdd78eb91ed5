import { createInspector, type Panel } from '@quorate/inspector';
import { outboxPanel } from '@quorate/inspector/outbox';
import { sagaPanel } from '@quorate/inspector/sagas';
import { BranchRefused, createCoordinator, memoryStore, saga } from '@quorate/tcc-saga';
import { launchChromium } from '@quorate/testing/chromium';
import type { Browser, Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { databaseWithDead } from './dead-letters.js';

const TOKEN = 'a token that nobody guesses';
const HOSTILE = `<img src=x onerror="document.title='owned'"><script>document.title='owned'</script>`;

let browser: Browser;
beforeAll(async () => {
  browser = await launchChromium();
});
afterAll(async () => {
  await browser.close();
});

/** Opens the page as somebody does who was given its address; collects what the browser complains about. */
async function enter(address: string | undefined): Promise<{ page: Page; complaints: string[] }> {
  const page = await browser.newPage();
  page.setDefaultTimeout(120_000);
  const complaints: string[] = [];
  page.on('pageerror', (error) => complaints.push(error.message));
  page.on('console', (message) => {
    if (message.type() === 'error') complaints.push(message.text());
  });
  await page.goto(`${String(address)}?token=${encodeURIComponent(TOKEN)}`);
  return { page, complaints };
}

describe('the page', () => {
  it('finds a dead letter by its content, shows it as text, and retries it', async () => {
    const db = await databaseWithDead([{ note: HOSTILE }, { note: 'harmless' }]);
    const inspector = createInspector({ token: TOKEN, panels: [outboxPanel(db)], rights: ['outbox.retry'] });
    const { page, complaints } = await enter(await inspector.listen(0));
    expect(page.url()).not.toContain('token');
    const rows = page.locator('tbody tr');
    await expect.poll(() => rows.count()).toBe(2);

    await page.getByRole('searchbox').fill('onerror');
    await page.keyboard.press('Enter');
    await expect.poll(() => rows.count()).toBe(1);
    expect(await page.locator('#range').textContent()).toBe('page 1, 1 row');
    await rows.first().getByRole('button').press('Enter');
    expect(await page.getByRole('dialog').locator('pre').textContent()).toContain(JSON.stringify(HOSTILE));
    await page.keyboard.press('Escape');
    expect(await page.title()).toBe('Quorate inspector');

    expect(await page.getByRole('button', { name: 'delete' }).isDisabled()).toBe(true);
    await rows.first().getByRole('checkbox').check();
    await page.getByRole('button', { name: 'retry' }).click();
    await expect.poll(() => page.locator('#result').textContent()).toBe('retry: 1 done');
    await expect.poll(() => rows.first().textContent()).toContain('waiting');
    expect(complaints).toEqual([]);

    await inspector.close();
    await expect.poll(() => page.locator('#connection').textContent()).toContain('does not answer');
    expect(await rows.count()).toBe(1);
    await page.close();
  });

  it('acts on all that a search finds, beyond the page, and on nothing else', async () => {
    const db = await databaseWithDead(
      Array.from({ length: 130 }, (_, n) => ({ to: n < 10 ? 'ada' : 'spam' })),
    );
    const panel = outboxPanel(db);
    const inspector = createInspector({ token: TOKEN, panels: [panel], rights: ['outbox.skip'] });
    const { page, complaints } = await enter(await inspector.listen(0));
    await expect.poll(() => page.locator('figure canvas').count()).toBe(2);
    await page.getByRole('searchbox').fill('spam');
    await page.keyboard.press('Enter');
    await page.getByLabel('all that match').press('Space');
    page.once('dialog', (dialog) => void dialog.accept());
    await page.getByRole('button', { name: 'delete' }).press('Enter');
    await expect.poll(() => page.locator('#result').textContent()).toBe('delete: 120 done');
    expect((await panel.read({ after: undefined, limit: 10_000 })).rows).toHaveLength(10);
    expect(complaints).toEqual([]);
    await page.close();
    await inspector.close();
  });

  it('asks before it deletes, shows the cause on a phone, and says why its list is empty', async () => {
    const panel = outboxPanel(await databaseWithDead([{}]));
    const inspector = createInspector({ token: TOKEN, panels: [panel], rights: ['outbox.skip'] });
    const { page, complaints } = await enter(await inspector.listen(0));
    await page.setViewportSize({ width: 390, height: 800 });
    await page.locator('tbody').getByRole('checkbox').check();
    const reason = await page.locator('td[data-column=reason]').boundingBox();
    expect(Number(reason?.x) + Number(reason?.width)).toBeLessThanOrEqual(390);

    const questions: string[] = [];
    page.on(
      'dialog',
      (dialog) => void (questions.push(dialog.message()) === 1 ? dialog.dismiss() : dialog.accept()),
    );
    await page.getByRole('button', { name: 'delete' }).click();
    expect(questions).toEqual([expect.stringMatching(/^delete 1 row\? .*never delivered/)]);
    expect(await page.locator('#result').textContent()).toBe('');
    await page.getByRole('button', { name: 'delete' }).click();
    await expect.poll(() => page.locator('#result').textContent()).toBe('delete: 1 done');
    await expect.poll(() => page.locator('#empty').textContent()).toContain('No dead letters');
    expect(complaints).toEqual([]);
    await page.close();
    await inspector.close();
  });

  it('shows ten thousand sagas at once, and one as a timeline with the cause at its step', async () => {
    const order = saga<string>('order')
      .step('reserve', { run: () => 'reserved', compensate: () => undefined })
      .step('pay', { run: () => Promise.reject(new BranchRefused(HOSTILE)), compensate: () => undefined });
    const db = memoryStore();
    const worker = createCoordinator({ db, definitions: [order] });
    worker.start();
    await worker.begin(order, { id: 'refused', input: 'a kettle' });
    await worker.wait('refused');
    await worker.close();
    await using coordinator = createCoordinator({ db, definitions: [order] });
    for (let n = 10_000; n < 20_000; n++) await coordinator.begin(order, { id: `saga-${n}`, input: '' });
    const inspector = createInspector({ token: TOKEN, panels: [sagaPanel(coordinator)] });
    const { page, complaints } = await enter(await inspector.listen(0));
    await page.getByLabel('Rows of a page').selectOption('10000');
    await expect.poll(() => page.locator('#range').textContent()).toBe('page 1, 10000 rows');
    await page.getByRole('region').press('End');
    await expect.poll(() => page.getByRole('button', { name: 'saga-19999' }).count()).toBe(1);

    await page.getByRole('searchbox').fill('kettle');
    await page.keyboard.press('Enter');
    await page.getByRole('button', { name: 'refused' }).click();
    expect(await page.locator('.timeline').textContent()).toMatch(
      /^order.*reserve.*pay.*onerror.*reserve compensated/,
    );
    expect(await page.locator('.timeline .failed').count()).toBe(1);
    expect(complaints).toEqual([]);
    await page.close();
    await inspector.close();
  });

  it('follows changes, and turns the pages of many rows', async () => {
    let state = 'before';
    const panel: Panel = {
      name: HOSTILE,
      columns: ['id', HOSTILE],
      read: ({ after = '0', limit }) => ({
        rows: Array.from({ length: limit }, (_, index) => ({
          id: String(Number(after) + index),
          cells: { id: Number(after) + index, [HOSTILE]: `${HOSTILE} ${state}` },
        })),
        next: Number(after) + limit < 10_000 ? String(Number(after) + limit) : undefined,
        summary: { [HOSTILE]: HOSTILE },
      }),
    };
    const inspector = createInspector({ token: TOKEN, panels: [panel] });
    const { page, complaints } = await enter(await inspector.listen(0));
    const lastRow = page.locator('tbody tr').last();
    await expect.poll(() => lastRow.textContent()).toBe(`99${HOSTILE} before`);
    state = 'after';
    await expect.poll(() => lastRow.textContent()).toBe(`99${HOSTILE} after`);
    const next = page.getByRole('button', { name: 'Next page' });
    for (let shown = 199; shown < 600; shown += 100) {
      await next.click();
      await expect
        .poll(() => lastRow.textContent(), { interval: 5 })
        .toBe(`${String(shown)}${HOSTILE} after`);
    }
    expect(await page.title()).toBe('Quorate inspector');
    expect(complaints).toEqual([]);
    await page.close();
    await inspector.close();
  });
});
