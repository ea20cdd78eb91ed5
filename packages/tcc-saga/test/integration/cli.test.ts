// @tier slow
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { deferred } from '@quorate/runtime';
import { checkDefinitions, createCoordinator, defineTask, saga, taskClient } from '@quorate/tcc-saga';
import { main } from '@quorate/tcc-saga/cli';
import { freshDatabase } from '@quorate/testing';
import { expect, it, onTestFinished } from 'vitest';
import { openDatabase } from '@quorate/sql/internal/open-database';
import { joined, orderSaga, tourSaga } from './next-deploy.fixture.js';

async function cli(...args: string[]): Promise<string> {
  const lines: string[] = [];
  const say = (line: string): void => void lines.push(line);
  const code = await main(args, { out: say, error: say });
  if (code !== 0) throw new Error(lines.join('\n'));
  return lines.join('\n');
}

it.each(['postgres', 'mysql'] as const)(
  'finds, shows, checks and steers sagas from the command line, on %s',
  async (kind) => {
    const fresh = await freshDatabase(kind);
    const folder = await mkdtemp(join(tmpdir(), 'quorate-saga-'));
    const { database, close } = await openDatabase(fresh.url);
    onTestFinished(async () => {
      await close();
      await Promise.all([fresh.drop(), rm(folder, { recursive: true })]);
    });
    const run = (command: string, ...args: string[]) => cli(command, '--database', fresh.url, ...args);
    const listed = async (...args: string[]) =>
      Object.keys(JSON.parse(await run('list', '--json', ...args)) as object).sort();
    expect(await run('migrate')).toContain('ran');
    expect(await run('migrate')).toContain('up to date');

    const desk = { open: false };
    const order = orderSaga(100, desk);
    await using coordinator = createCoordinator({
      db: database,
      definitions: [order],
      pollMs: 20,
      onError: () => undefined,
    });
    coordinator.start();
    for (const [id, price] of Object.entries({ cheap: 10, fair: 70, dear: 200 })) {
      await coordinator.begin(order, {
        id,
        input: { price, serial: 1n } as { price: number },
        dedupeKey: `key ${id}`,
        labels: { customer: `${id}, Inc.`, region: 'eu' },
      });
      await expect.poll(async () => (await coordinator.status(id))?.steps['approval']?.untilMs).toBeDefined();
    }
    expect(await listed()).toEqual(['cheap', 'dear', 'fair']);
    expect(await listed('--key', 'key dear')).toEqual(['dear']);
    expect(await listed('--labels', 'customer=dear, Inc.,region=eu')).toEqual(['dear']);
    await expect(listed('--labels', 'customer')).rejects.toThrow('customer=42');
    expect(await run('show', '--id', 'dear')).toContain('labels: customer=dear, Inc., region=eu');
    expect(await listed('--text', '"price":70')).toEqual(['fair']);
    expect(await listed('--older-than-s', '3600')).toEqual([]);

    await expect(run('list', '--status', 'stuk')).rejects.toThrow(/--status.*stuck.*stuk/);
    await expect(run('retry', '--status', 'completed')).rejects.toThrow('--status');
    await expect(run('skip', '--id', 'fair', '--step', 'aproval')).rejects.toThrow('UNKNOWN_STEP');
    expect(JSON.parse(await run('list', '--json'))).toMatchObject({
      dear: { status: 'running', key: 'key dear' },
    });

    const next = ['--definitions', join(import.meta.dirname, 'next-deploy.fixture.ts')];
    const histories = join(folder, 'histories.json');
    await writeFile(histories, await run('export'));
    const verdict = /1 of 3 sagas[^]*fair: .*insure was skipped, and would now run/;
    await expect(run('check', ...next)).rejects.toThrow(verdict);
    await expect(cli('check', '--histories', histories, ...next)).rejects.toThrow(verdict);
    const underWay = await coordinator.list();
    expect(checkDefinitions([order], underWay)).toEqual([]);
    expect(checkDefinitions([orderSaga(500, desk)], underWay)).toMatchObject([{ id: 'dear' }]);
    expect(checkDefinitions([order.sleep('more', 1)], underWay)[0]?.problem).toContain(
      'give it a new version',
    );
    expect(checkDefinitions([saga('order', { version: 2 })], underWay)[0]?.problem).toContain(
      'version 1 of order is missing',
    );

    await expect(run('compensate')).rejects.toThrow('--id');
    await run('compensate', '--definition', 'order', '--by', 'anna');
    await expect.poll(() => listed('--status', 'stuck')).toHaveLength(3);
    await run('skip', '--id', 'cheap', '--step', 'pay');
    await coordinator.wait('cheap');
    desk.open = true;
    await run('retry', '--status', 'stuck', '--by', 'bob');
    await Promise.all([coordinator.wait('fair'), coordinator.wait('dear')]);
    expect(await run('show', '--id', 'dear')).toMatch(/cancel by anna[^]*retry by bob/);
    expect(await run('show', '--id', 'dear', '--as', 'svg')).toMatch(/^<svg.*compensate/);
    expect(await run('show', '--id', 'dear', '--as', 'mermaid')).toMatch(/^sequenceDiagram/);
    expect(await run('check', ...next)).toContain('checked');

    const rerun = ['--status', 'compensated,completed', '--step', 'pay'];
    await run('rerun', ...rerun);
    const reruns = await listed();
    expect(reruns).toHaveLength(3);
    for (const id of reruns) {
      await coordinator.signal(id, 'approval');
      expect((await coordinator.wait(id)).status).toBe('completed');
    }
    expect(await run('rerun', ...rerun)).not.toContain('runs again');

    const late = { id: 'late', input: null, delayMs: 3_600_000 };
    await coordinator.begin(coordinator.register(joined.definition), late);
    expect(await run('check', ...next)).toBe('checked: 1');

    await expect(run('force-end', '--id', 'late')).rejects.toThrow('--why');
    const force = ['force-end', '--id', 'late', '--why', 'paid in cash', '--by', 'anna'] as const;
    await expect(run(...force, '--as', 'done')).rejects.toThrow('--as');
    expect(await run(...force, '--as', 'completed')).toContain('ended by force as completed');
    const forced = { by: 'anna', why: 'paid in cash' };
    expect(await coordinator.wait('late')).toMatchObject({ status: 'completed', forced });
    expect(await run('show', '--id', 'late')).toContain('anna ended it by force: paid in cash');
  },
);

it('replays function sagas against the next deploy, from the database or from an export', async () => {
  const fresh = await freshDatabase('postgres');
  const folder = await mkdtemp(join(tmpdir(), 'quorate-saga-'));
  const { database, close } = await openDatabase(fresh.url);
  onTestFinished(async () => {
    await close();
    await Promise.all([fresh.drop(), rm(folder, { recursive: true })]);
  });
  const run = (command: string, ...args: string[]) => cli(command, '--database', fresh.url, ...args);
  await run('migrate');
  const tour = tourSaga(100);
  await using coordinator = createCoordinator({ db: database, definitions: [tour] });
  for (const [id, input] of Object.entries({ cheap: 10, fair: 70, dear: 200 }))
    await coordinator.begin(tour, { id, input });
  await coordinator.drain();
  expect(await run('show', '--id', 'dear')).toMatch(/insure done[^]*approval waits/);
  const histories = join(folder, 'histories.json');
  await writeFile(histories, await run('export'));
  const next = ['--definitions', join(import.meta.dirname, 'next-deploy.fixture.ts')];
  const verdict = /1 of 3 sagas[^]*fair: .*has the step "approval", but the function asks for "insure"/;
  await expect(run('check', ...next)).rejects.toThrow(verdict);
  await expect(cli('check', '--histories', histories, ...next)).rejects.toThrow(verdict);
});

it.each(['postgres', 'mysql'] as const)(
  'cancels the tasks that a worker has taken, and no others, on %s',
  async (kind) => {
    const fresh = await freshDatabase(kind);
    const { database, close } = await openDatabase(fresh.url);
    onTestFinished(() => close().then(() => fresh.drop()));
    await cli('migrate', '--database', fresh.url);
    const run = (...args: string[]) => cli('task', ...args, '--name', 'mail', '--database', fresh.url);
    const [started, released] = [deferred(), deferred()];
    const send = () => (started.resolve(), released.promise.then(() => Promise.reject(new Error('no'))));
    const mail = defineTask('mail', send);
    await using coordinator = createCoordinator({
      db: database,
      definitions: [mail],
      onError: () => undefined,
    });
    const tasks = taskClient(coordinator, mail);
    // More than a page of older tasks.
    await tasks.beginMany(Array.from({ length: 1_100 }, () => ({ input: undefined, delayMs: 3_600_000 })));
    await tasks.begin({ id: 'taken', input: undefined });
    await coordinator.start();
    await started.promise;

    await expect(run('cancel')).rejects.toThrow('--taken');
    await expect(run('cancel', '--taken', '--id', 'taken')).rejects.toThrow('--taken');
    expect(await run('cancel', '--taken')).toBe('taken: told');
    released.resolve();
    await expect(tasks.result('taken')).rejects.toMatchObject({ code: 'TASK_CANCELLED' });
    expect(await tasks.count({ status: 'waiting' })).toBe(1_100);
  },
);
