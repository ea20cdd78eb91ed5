// @tier slow
// Several processes on one SQLite file, without a write-ahead log or any other setting.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { compiled } from '@quorate/testing';
import { quorate } from 'quorate';
import { sleep, systemRuntime } from 'quorate/runtime';
import { expect, it, onTestFinished } from 'vitest';

const PROGRAM = await compiled(join(import.meta.dirname, 'sqlite-file.fixture.ts'));
const DRIVERS = ['node:sqlite', 'better-sqlite3', 'node:sqlite'];
const SOON = { timeout: 60_000 };

function site() {
  const folder = mkdtempSync(join(tmpdir(), 'quorate-sqlite-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, 'notes'), '');
  return {
    file: join(folder, 'shop.db'),
    start: (driver: string, role: string, count = 0) => {
      const child = spawn(process.execPath, [PROGRAM, folder, driver, role, String(count)], {
        stdio: ['ignore', 'inherit', 'inherit'],
      });
      const exit = once(child, 'exit').then(([code]) => code as number | null);
      onTestFinished(async () => {
        child.kill('SIGKILL');
        await exit;
      });
      return { child, exit };
    },
    notes: (kind: string) =>
      readFileSync(join(folder, 'notes'), 'utf8')
        .split('\n')
        .map((line) => line.split(' '))
        .flatMap(([first, ...rest]) => (first === kind ? [rest] : [])),
  };
}

function expectRising(notes: string[][]) {
  const fences = notes.map(([fence]) => Number(fence));
  expect(fences).toEqual([...new Set(fences)].sort((a, b) => a - b));
}

it('a lock never has two holders, and its fences rise', async () => {
  const { start, notes } = site();
  const exits = await Promise.all(DRIVERS.map((driver) => start(driver, 'lock', 60).exit));
  expect(notes('error')).toEqual([]);
  expect(exits).toEqual([0, 0, 0]);
  expect(notes('stock')).toHaveLength(180);
  expectRising(notes('stock'));
});

it('a process waits for as long as the holder lives, and gets the lock once it is killed', async () => {
  const { file, start, notes } = site();
  const holder = start('better-sqlite3', 'hold');
  await expect.poll(() => notes('held'), SOON).toHaveLength(1);
  const waiter = start('node:sqlite', 'lock', 1);
  using db = new DatabaseSync(file);
  await using q = await quorate({ db, start: false });
  await expect.poll(async () => (await q.locks.inspect('stock')).waiting, SOON).toBe(1);
  // Longer than the holder's lease.
  await sleep(systemRuntime, 3_000);
  expect(notes('stock')).toEqual([]);

  holder.child.kill('SIGKILL');
  expect(await waiter.exit).toBe(0);
  expect(notes('stock')).toHaveLength(1);
  expectRising([...notes('held'), ...notes('stock')]);
  expect(notes('error')).toEqual([]);
});

it('each task, event and tick runs once', async () => {
  const { start, notes } = site();
  const services = DRIVERS.map((driver) => start(driver, 'serve', 30));
  const ticks = () => notes('job').filter(([, id]) => id?.startsWith('report'));
  await expect.poll(() => notes('begun'), SOON).toHaveLength(3);
  await expect.poll(() => Math.min(notes('task').length, notes('event').length), SOON).toBe(90);
  await expect.poll(() => ticks().length, SOON).toBeGreaterThanOrEqual(4);
  for (const { child } of services) child.kill('SIGTERM');
  expect(await Promise.all(services.map(({ exit }) => exit))).toEqual([0, 0, 0]);

  expect(notes('error')).toEqual([]);
  const ids = services.flatMap(({ child }) =>
    Array.from({ length: 30 }, (_, order) => `${String(child.pid)}-${String(order)}`),
  );
  expect(notes('task').flat().sort()).toEqual(ids.sort());
  expect(notes('event').flat().sort()).toEqual(ids);
  expect(new Set(ticks().map(([, id]) => id)).size).toBe(ticks().length);
  expectRising(notes('job'));
});
