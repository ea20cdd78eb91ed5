// @tier slow
import { createInspector, type Panel } from '@quorate/inspector';
import { outboxPanel } from '@quorate/inspector/outbox';
import { sagaPanel } from '@quorate/inspector/sagas';
import { BranchRefused, createCoordinator, defineSaga, memoryStore, saga } from '@quorate/tcc-saga';
import { launchChromium } from '@quorate/testing/chromium';
import axe from 'axe-core';
import type { Browser, Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { databaseWithDead } from './dead-letters.js';
import { startIncident } from './incident.js';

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
async function enter(address: string | undefined, view = ''): Promise<{ page: Page; complaints: string[] }> {
  const page = await browser.newPage();
  page.setDefaultTimeout(120_000);
  const complaints: string[] = [];
  page.on('pageerror', (error) => complaints.push(error.message));
  page.on('console', (message) => {
    if (message.type() === 'error') complaints.push(message.text());
  });
  await page.goto(`${String(address)}?token=${encodeURIComponent(TOKEN)}${view}`);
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
    await rows.first().getByRole('link').press('Enter');
    expect(await page.locator('.json').first().textContent()).toContain(JSON.stringify(HOSTILE));
    await page.goBack();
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

  it('names its service, hides the tabs of unused parts, and links a message to its trace', async () => {
    const traceId = '4bf92f3577b34da6a3ce929d0e0e4736';
    const db = await databaseWithDead([{}]);
    await db.query(`update outbox_dead set headers = '{"traceparent":"00-${traceId}-00f067aa0ba902b7-01"}'`);
    const panel = (name: string, isUsed: () => Promise<boolean>): Panel => ({
      name,
      columns: [],
      read: () => ({ rows: [] }),
      isUsed,
    });
    const panels = [
      outboxPanel(db),
      panel('Unused', () => Promise.resolve(false)),
      panel('Down', () => Promise.reject(new Error('down'))),
    ];
    const options = { token: TOKEN, service: 'stock', panels };
    expect(() => createInspector({ ...options, traceUrl: 'trace/{traceId}' })).toThrow('traceUrl must be');
    const inspector = createInspector({ ...options, traceUrl: 'https://traces.example/{traceId}' });
    const { page } = await enter(await inspector.listen(0), '#Outbox');
    await page.locator('tbody tr').getByRole('link').click();
    expect(await page.getByRole('link', { name: traceId }).getAttribute('href')).toBe(
      `https://traces.example/${traceId}`,
    );
    expect(await page.title()).toBe('stock · Quorate inspector');
    expect(await page.locator('.sidebar nav a').allTextContents()).toEqual(['Overview', 'Outbox', 'Down']);
    await inspector.close();
    await page.close();
  });

  it('shows values with their types and failed attempts with their stack, and sends a signal', async () => {
    const refund = defineSaga('refund', async (s) => {
      const retry = { attempts: 3, minMs: 1, maxMs: 1 };
      const notifyBank = () => Promise.reject(new Error('the bank is down', { cause: new Error(HOSTILE) }));
      await s.step('notify', { run: () => notifyBank(), retry }).catch(() => undefined);
      return s.waitFor('approval');
    });
    await using coordinator = createCoordinator({ db: memoryStore(), definitions: [refund], onError() {} });
    await coordinator.start();
    const input = {
      note: undefined,
      text: 'undefined',
      cents: 12n,
      at: new Date(0),
      tags: new Set(['a']),
      rate: NaN,
    };
    await coordinator.begin(refund, { id: 'it', input });
    const inspector = createInspector({
      token: TOKEN,
      panels: [sagaPanel(coordinator)],
      rights: ['sagas.signal'],
    });
    const { page, complaints } = await enter(await inspector.listen(0), '#Sagas');
    await page.getByRole('link', { name: 'it', exact: true }).click();
    await page.getByRole('button', { name: 'send signal approval' }).waitFor();
    expect(await page.locator('.json').first().locator('.leaf, summary').allTextContents()).toEqual([
      '{ 6 fields }',
      'text: "undefined"',
      'cents: bigint 12n',
      'at: Date 1970-01-01T00:00:00.000Z',
      'tags: Set [ 1 item ]',
      '0: "a"',
      'rate: NaN',
      'note: undefined',
    ]);
    expect(await page.locator('.attempts strong').allTextContents()).toEqual(
      [3, 2, 1].map((n) => `notify, attempt ${n}`),
    );
    expect(await page.locator('.attempts pre').innerText()).toMatch(/at notifyBank [^]*caused by <img/);

    await page.getByRole('button', { name: 'send signal approval' }).click();
    await page.keyboard.type('{"by": "Zoë"}');
    await page.getByRole('dialog').getByRole('button', { name: 'send signal' }).click();
    expect((await coordinator.wait<typeof refund>('it')).result).toEqual({ by: 'Zoë' });
    expect(await page.title()).toBe('Quorate inspector');
    expect(complaints).toEqual([]);
    await page.close();
    await inspector.close();
  });

  it('acts on all that a search finds, beyond the page, and on nothing else', async () => {
    const db = await databaseWithDead(
      Array.from({ length: 130 }, (_, n) => ({ to: n < 10 ? 'ada' : 'spam' })),
    );
    const panel = outboxPanel(db);
    const inspector = createInspector({ token: TOKEN, panels: [panel], rights: ['outbox.skip'] });
    const { page, complaints } = await enter(await inspector.listen(0), '#Outbox');
    await expect.poll(() => page.locator('figure canvas').count()).toBe(2);
    await page.getByRole('searchbox').fill('spam');
    await page.keyboard.press('Enter');
    await page.getByRole('link', { name: 'all', exact: true }).and(page.locator('[aria-current]')).waitFor();
    await page.getByLabel('all that match').press('Space');
    await page.getByRole('button', { name: 'delete' }).press('Enter');
    expect(await page.getByRole('dialog').textContent()).toContain('120 rows: all that match');
    await page.keyboard.press('Tab');
    await page.keyboard.press('Enter');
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

    await page.getByRole('button', { name: 'delete' }).click();
    expect(await page.getByRole('dialog').textContent()).toMatch(/touches 1 row\. .*never delivered/);
    // The focus is on "Cancel".
    await page.keyboard.press('Enter');
    await page.getByRole('dialog').waitFor({ state: 'detached' });
    expect(await page.locator('#result').textContent()).toBe('');
    await page.getByRole('button', { name: 'delete' }).click();
    await page.getByRole('dialog').getByRole('button', { name: 'delete' }).click();
    await expect.poll(() => page.locator('#result').textContent()).toBe('delete: 1 done');
    await expect.poll(() => page.locator('.empty').textContent()).toContain('No dead letters');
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
    const { page, complaints } = await enter(await inspector.listen(0), '#Sagas');
    await page.getByLabel('Rows of a page').selectOption('10000');
    await expect.poll(() => page.locator('#range').textContent()).toBe('page 1, 10000 rows');
    await page.getByRole('region').press('End');
    await expect.poll(() => page.getByRole('link', { name: 'saga-19999' }).count()).toBe(1);

    await page.getByRole('searchbox').fill('kettle');
    await page.keyboard.press('Enter');
    await page.getByRole('link', { name: 'refused' }).click();
    expect(await page.locator('.timeline').textContent()).toMatch(
      /^order.*reserve.*pay.*onerror.*reserve compensated/,
    );
    expect(await page.locator('.timeline code').count()).toBe(1);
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

describe('the night of an incident', () => {
  let incident: Awaited<ReturnType<typeof startIncident>>;
  let page: Page;
  let complaints: string[];
  beforeAll(async () => {
    incident = await startIncident(TOKEN, HOSTILE);
    ({ page, complaints } = await enter(incident.address));
  });
  afterAll(async () => {
    await page.close();
    await incident.close();
    expect(complaints).toEqual([]);
  });
  const link = (name: string | RegExp) => page.getByRole('link', { name }).first();
  const texts = (selector: string) => () => page.locator(selector).allTextContents();
  const visit = (view: string) => page.evaluate(`location.hash = ${JSON.stringify(view)}`);
  const confirm = async (name: string, question: RegExp) => {
    await page.getByRole('button', { name }).click();
    expect(await page.getByRole('dialog').textContent()).toMatch(question);
    await page.getByRole('dialog').getByRole('button', { name }).click();
    await expect.poll(texts('#result')).toEqual([expect.stringMatching(/: 1 done$/)]);
  };

  // `SCREENSHOTS=folder` keeps a picture of each.
  it('has views that fit a phone and a desk, light and dark, and in which axe-core finds nothing', async () => {
    await page.evaluate(axe.source);
    const views = {
      overview: ['#', '.verdict:has-text("4 problems")'],
      list: ['#Outbox', 'tbody tr'],
      saga: ['#Sagas/checkout-1041', '.timeline'],
      follow: ['#?follow=order-1041', 'tbody tr'],
      question: ['#Trials', 'tbody tr'],
    } as const;
    for (const [name, [view, ready]] of Object.entries(views)) {
      await visit(view);
      await page.locator(ready).first().waitFor();
      if (name === 'question') await page.getByRole('button', { name: 'abort' }).click();
      for (const width of [390, 1_440])
        for (const colorScheme of ['light', 'dark'] as const) {
          await page.setViewportSize({ width, height: 900 });
          await page.emulateMedia({ colorScheme });
          // Only the contrast depends on the colours.
          const options = {
            resultTypes: ['violations'],
            ...(colorScheme === 'dark' && { runOnly: ['color-contrast'] }),
          };
          const { violations } = await page.evaluate<axe.AxeResults>(
            `axe.run(${JSON.stringify(options)}).then(({ violations }) => ({ violations }))`,
          );
          const where = `${name}-${width}-${colorScheme}`;
          expect(
            violations.map(({ id, nodes }) => `${id}: ${nodes[0]?.html ?? ''}`),
            where,
          ).toEqual([]);
          await expect
            .poll(() => page.evaluate('document.documentElement.scrollWidth'), { message: where })
            .toBeLessThanOrEqual(width);
          const folder = process.env['SCREENSHOTS'];
          if (folder !== undefined)
            await page.screenshot({ path: `${folder}/${where}.png`, fullPage: true, caret: 'initial' });
        }
    }
    await page.keyboard.press('Escape');
  });

  it('draws its charts anew when the colours change', async () => {
    await visit('#');
    await page.locator('canvas').first().waitFor();
    const hasGridInPageColour = `(() => {
      const canvas = document.querySelector('canvas');
      const { data } = canvas.getContext('2d').getImageData(0, 0, canvas.width, canvas.height);
      const pixels = new DataView(data.buffer);
      const line = parseInt(getComputedStyle(canvas).getPropertyValue('--line').slice(1) + 'ff', 16);
      return data.some((_, at) => at % 4 === 0 && pixels.getUint32(at) === line);
    })()`;
    for (const colorScheme of ['light', 'dark'] as const) {
      await page.emulateMedia({ colorScheme });
      await expect.poll(() => page.evaluate(hasGridInPageColour), { message: colorScheme }).toBe(true);
    }
  });

  it('says on its first page what needs a person, and why', async () => {
    await visit('#');
    // The coordinator and the relay are listed too, for as long as these failures count in their health.
    await expect
      .poll(async () =>
        (await texts('.verdict li strong')()).filter(
          (text) => !/^(Coordinator|Relay) is degraded$/.test(text),
        ),
      )
      .toEqual([
        '2 stuck sagas',
        '2 dead letters',
        '1 dead letter of the group tax',
        '1 transaction in doubt',
      ]);
    expect(await texts('.card:not(.verdict) .findings a')()).toEqual([
      '2compensation of reserve: the warehouse answers 500 for …Sagas: checkout',
      '2the mail server refused itOutbox: mail.due',
      '1no rate for JerseyConsumer groups: tax',
    ]);
    await expect
      .poll(texts('figcaption'))
      .toEqual(expect.arrayContaining(['Events pending0', 'Lag of consumers, messages3']));
    await link(/answers 500 for …/).click();
    await expect.poll(texts('td[data-column=id]')).toEqual(['checkout-1041', 'checkout-1042']);
  });

  it('follows an order to its saga, its events and their dead letters, by keyboard', async () => {
    await page.keyboard.press('/');
    await page.keyboard.type('order-1041');
    await page.keyboard.press('Enter');
    await expect.poll(texts('main h2')).toEqual(['Sagas', 'Outbox', 'Consumer groups']);
    expect((await texts('td .badge')()).sort()).toEqual(['dead', 'dead', 'delivered', 'stuck']);
    for (const key of ['Tab', 'Tab', 'Enter']) await page.keyboard.press(key);
    await expect.poll(texts('h1')).toEqual(['checkout-1041']);
    const fields = page.locator('.json summary').first();
    await fields.press('Enter');
    await expect.poll(() => page.locator('.json').first().textContent()).toBe('{ 4 fields }');
    await fields.press('Enter');
    await expect.poll(() => page.locator('.json').first().textContent()).toContain(JSON.stringify(HOSTILE));
  });

  it('keeps filters in the address, so that Back and reload work', async () => {
    await link('Sagas').click();
    await expect
      .poll(texts('.tabs a'))
      .toEqual(['unfinished 2', 'stuck 2', 'failing 0', 'completed 1', 'compensated 0', 'all ']);
    await link('completed').click();
    // The menu adds to the address that the page has drawn, which follows the click a moment later.
    await link('completed').and(page.locator('[aria-current]')).waitFor();
    await page.getByLabel('time').selectOption('last hour');
    await page.reload();
    await expect.poll(texts('td[data-column=id]')).toEqual(['checkout-10410']);
    expect(await page.locator('time').textContent()).toMatch(/^now$| ago$/);
    await link('compensated').click();
    await expect.poll(texts('.empty')).toEqual([expect.stringContaining('No saga matches')]);
    await page.goBack();
    await expect.poll(texts('td[data-column=id]')).toEqual(['checkout-10410']);
  });

  it('leads from its first page to the retry of a stuck saga in three clicks', async () => {
    await visit('#');
    incident.down.delete('warehouse');
    await link('2 stuck sagas').click();
    await link('checkout-1041').click();
    await expect
      .poll(texts('#cause'))
      .toEqual(['compensation of reserve: the warehouse answers 500 for order-1041']);
    expect(await texts('.timeline .outcome')()).toEqual([
      '',
      'done',
      'refused',
      '3 attempts failed',
      'not begun',
    ]);
    await page.getByRole('button', { name: 'retry' }).click();
    await expect.poll(texts('.heading .badge')).toEqual(['compensated']);
    expect(await page.getByRole('button').count()).toBe(0);
  });

  it('skips a compensation, redrives a group, finishes a transaction and promotes a trial, each after a question', async () => {
    incident.down.add('warehouse').delete('tax');
    await visit('#Sagas/checkout-1042');
    await confirm('skip compensation of reserve', /only checkout-1042.*never tried again/);
    await expect.poll(texts('.heading .badge')).toEqual(['compensated']);

    await link('Consumer groups').click();
    await expect.poll(texts('td[data-column=lag]')).toEqual(['0', '3']);
    await link(/^tax$/).click();
    await confirm('redrive 1 dead letter', /gets each of them again/);
    await expect.poll(() => incident.taxed).toContain('order-1041');

    await link('Overview').click();
    await link('1 transaction in doubt').click();
    await confirm('finish as decided', /is committed/);
    expect((await incident.pool.query('select n from ledger')).rows).toEqual([{ n: 1 }]);
    await expect.poll(texts('.heading .badge')).toEqual(['gone']);

    await link('Trials').click();
    await expect.poll(texts('td[data-column=for]')).toEqual(['10 % of the instances']);
    await confirm('promote', /1 row, limit.*Every instance/);
    await expect.poll(() => incident.config.get('limit')).toBe(5);
  });

  it('ends a saga by force once it has a name and a reason, and shows both as text', async () => {
    const approval = incident.coordinator.register(saga('approval').waitFor('never'));
    await incident.coordinator.begin(approval, { id: 'hopeless', input: null });
    await visit('#Sagas/hopeless');
    await page.getByRole('button', { name: 'end by force' }).click();
    const dialog = page.getByRole('dialog');
    await dialog.getByLabel('Your name').fill('anna');
    await dialog.getByRole('button', { name: 'end by force' }).click();
    await dialog.getByLabel('Reason').fill(HOSTILE);
    await dialog.getByLabel('End it as').selectOption('completed');
    await dialog.getByRole('button', { name: 'end by force' }).click();
    await expect.poll(texts('.heading .badge')).toEqual(['completed']);
    expect(await texts('dd')()).toContain(`anna (inspector): ${HOSTILE}`);
  });

  it('has a page for a lock, and shows a part that has stalled', async () => {
    await link('Locks').click();
    await link('nightly/report').click();
    await page.reload();
    await expect.poll(texts('.heading .badge')).toEqual(['held']);
    await incident.relay.close();
    await link('Overview').click();
    await expect.poll(texts('.verdict li strong')).toContain('Relay is stalled');
  });
});
