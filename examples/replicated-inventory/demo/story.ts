// The story of the demo. Each step waits for what the services do, not for the clock, so a slow machine tells the same one.
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { seededRandom, sleep, systemRuntime } from '@quorate/runtime';
import { backup, folderStorage, restore, verifyBackup } from '@quorate/replication-adapters/backup';
import { sqlStore } from '@quorate/replication-adapters/sql';
import type { SqlDatabase } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import { Pool } from 'pg';
import { audit } from './audit.ts';
import { CUSTOMERS, type Mode, type Stock } from '../src/stock.ts';
import { Shop } from './shop.ts';

/** The options of one run of the demo. */
export interface DemoOptions {
  readonly mode: Mode;
  readonly seconds: number;
  readonly seed: number;
  /** The address of an empty database for each service. The mode consensus needs none. */
  readonly databases: Readonly<Record<string, string>>;
  readonly print: (line: string) => void;
}

interface Demo extends DemoOptions {
  readonly shop: Shop;
  readonly folder: string;
  readonly random: () => number;
}

/** Sells through a replacement, kills, cuts and a restore. Returns the faults that the audit finds. */
export async function runDemo(options: DemoOptions): Promise<readonly string[]> {
  const { mode, seed, databases, print } = options;
  const folder = await mkdtemp(join(tmpdir(), 'inventory-'));
  const shop = new Shop(databases, mode, folder);
  const demo = { ...options, shop, folder, random: seededRandom(seed) };
  try {
    await sell(demo);
    const copies = await closeBooks(demo);
    const faults = faultsOf(demo, copies);
    showTotals(demo);
    if (faults.length === 0) {
      if (isDeepStrictEqual(await destroyAndRestore(demo, copies), copies))
        print(
          'all three copies were destroyed; a backup under load and its increment restored the same stock',
        );
      else faults.push('the restored stock differs');
    }
    for (const fault of faults) print(`  ${fault}`);
    print(faults.length === 0 ? 'audit passed' : 'audit FAILED');
    return faults;
  } finally {
    await shop[Symbol.asyncDispose]();
    await rm(folder, { recursive: true, force: true });
  }
}

async function sell(demo: Demo): Promise<void> {
  const { shop, mode, seconds, print } = demo;
  await Promise.all(shop.members.map((self) => shop.start(self)));
  // A new group needs all its members once. After that, one of them may be missing.
  await shop.until(
    'the services sell',
    () => shop.sold.size >= 30 && shop.setAside.size > 0 && shop.abandoned.size > 0,
  );
  print(`Three services sell from one stock; the mode is ${mode}.\n`);

  const soldBefore = shop.sold.size;
  await shop.replace();
  print(
    `stock-4 has replaced stock-3, and ${String(shop.sold.size - soldBefore)} orders were confirmed meanwhile\n`,
  );

  const endMs = systemRuntime.monotonic() + seconds * 1_000;
  let isOver = false;
  const chart = showLag(demo, () => isOver);
  try {
    // Kills and cuts take turns, and even a slow machine sees both.
    for (let turn = 0; turn < 2 || systemRuntime.monotonic() < endMs; turn++)
      await harm(demo, turn % 2 === 0);
    await backUp(demo, 'under load');
  } finally {
    isOver = true;
    await chart;
  }
}

/** Kills a service or cuts it off until the others sell without it: usually the primary, which does the most harm. */
async function harm({ shop, random, print }: Demo, kills: boolean): Promise<void> {
  const any = shop.members[Math.floor(random() * shop.members.length)] ?? '';
  const victim = random() < 0.7 ? (shop.primary() ?? any) : any;
  const others = shop.members.filter((self) => self !== victim);
  print(`           ${kills ? 'SIGKILL' : 'cut off'}: ${victim}`);
  if (kills) await shop.kill(victim);
  else shop.cutOff(victim);
  // One sale for each customer may have been under way.
  await shop.untilServed(others, others.length * CUSTOMERS + 1);
  if (kills) await shop.start(victim);
  else shop.reconnect(victim);
  await shop.untilServed([victim], CUSTOMERS + 1);
}

function faultsOf({ shop, mode }: Demo, copies: readonly Stock[]): string[] {
  const { sold, setAside, abandoned, takenBack } = shop;
  return audit({ mode, copies, sold, setAside, abandoned, takenBack });
}

/** Ends the sales, and returns the stock of each service at the time of a last backup. */
async function closeBooks(demo: Demo): Promise<readonly Stock[]> {
  const fits = (copies: readonly Stock[]): boolean => faultsOf(demo, copies).length === 0;
  let before: readonly Stock[] = [];
  // A sale whose outcome was unknown may still take effect, so the stock is counted before and after the backup.
  for (;;) {
    const copies = await demo.shop.settle(fits);
    if (!fits(copies) || isDeepStrictEqual(copies, before)) return copies;
    await backUp(demo, 'at rest');
    before = copies;
  }
}

/** Backs up the first service's copy and verifies the backup. Later calls only add what is new. */
async function backUp(demo: Demo, when: 'under load' | 'at rest'): Promise<void> {
  if (demo.mode === 'consensus') return demo.shop.run('stock-1', 'back up');
  const storage = folderStorage(join(demo.folder, 'backup'));
  await withDatabase(demo, 'stock-1', async (db) => {
    const store = await sqlStore(db);
    await backup(store, storage);
    // Under load, a fail-over may take orders out of the store that the backup has.
    await verifyBackup(storage, when === 'at rest' ? store : undefined);
  });
}

/** Kills all services and destroys their copies, restores one, and returns the stock with which all come back. */
async function destroyAndRestore(demo: Demo, expected: readonly Stock[]): Promise<readonly Stock[]> {
  const { shop, mode, folder } = demo;
  const { members } = shop;
  for (const self of members) await shop.kill(self);
  shop.beginAnew();
  if (mode === 'consensus') {
    for (const self of members) await rm(join(folder, self), { recursive: true });
  } else {
    for (const self of members) await withDatabase(demo, self, empty);
    const storage = folderStorage(join(folder, 'backup'));
    await withDatabase(demo, 'stock-1', async (db) => restore(storage, await sqlStore(db)));
  }
  await Promise.all(members.map((self) => shop.start(self)));
  if (mode === 'consensus') await shop.run('stock-1', 'restore');
  return shop.settle((copies) => isDeepStrictEqual(copies, expected));
}

/** Empties the database of a killed service, once the last statements of that service have ended. */
async function empty(db: SqlDatabase): Promise<void> {
  const others = `select 1 from pg_stat_activity
    where datname = current_database() and backend_type = 'client backend' and pid <> pg_backend_pid()`;
  while ((await db.query(others)).rows.length > 0) await sleep(systemRuntime, 50);
  await db.query('truncate quorate_replica, quorate_entry');
}

/** Runs `work` on the database of a service. */
async function withDatabase<T>(
  { databases }: Demo,
  service: string,
  work: (db: SqlDatabase) => Promise<T>,
): Promise<T> {
  const pool = new Pool({ connectionString: databases[service] });
  try {
    return await work(pgDatabase(pool));
  } finally {
    await pool.end();
  }
}

function showTotals({ shop, print }: Demo): void {
  const degraded = [...shop.sold.values()].filter((order) => order.degraded).length;
  // The others were never confirmed: their customers were told to try again.
  const takenBack = [...shop.takenBack].filter((order) => shop.sold.has(order)).length;
  print(`\n${String(shop.sold.size)} orders confirmed, ${String(degraded)} of them as degraded`);
  print(`${String(takenBack)} confirmed orders taken back by fail-overs and handed to their service`);
  print(
    `${String(shop.abandoned.size)} reservations abandoned, ${String(shop.setAside.size)} pieces set aside`,
  );
}

/** Prints a line every half second: how far each service is, and how many entries or orders it lacks. */
async function showLag({ shop, print }: Demo, isOver: () => boolean): Promise<void> {
  const beganMs = systemRuntime.monotonic();
  while (!isOver()) {
    const statuses = shop.members.map((self) => shop.status(self));
    const furthest = Math.max(0, ...statuses.map((status) => (typeof status === 'object' ? status.seq : 0)));
    const cells = statuses.map((status) => {
      if (typeof status !== 'object') return status ?? 'starting';
      const behind = furthest - status.seq;
      const bar = '▇'.repeat(Math.min(8, Math.ceil(Math.log2(behind + 1))));
      if (status.role === 'peer') return `${String(status.seq)} ${bar}`;
      return status.role === 'primary' ? `primary at ${String(status.seq)}` : `${String(-behind)} ${bar}`;
    });
    const reservations = Math.max(
      0,
      ...statuses.map((status) => (typeof status === 'object' ? status.reservations : 0)),
    );
    const elapsed = ((systemRuntime.monotonic() - beganMs) / 1_000).toFixed(1).padStart(6);
    print(
      `${elapsed} s   ${shop.members.map((self, at) => `${self}: ${(cells[at] ?? '').padEnd(16)}`).join('  ')}  ${String(reservations)} reserved`,
    );
    await sleep(systemRuntime, 500);
  }
}
