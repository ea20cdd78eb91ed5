// Three services sell from one stock while they are replaced, killed and cut off. In the end the stock must match what customers
// were told. Exits with 1 if it does not.
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { isDeepStrictEqual, parseArgs } from 'node:util';
import {
  choiceOption,
  describeError,
  numberOption,
  seededRandom,
  sleep,
  systemRuntime,
} from '@quorate/runtime';
import { backup, folderStorage, restore, verifyBackup } from '@quorate/replication-adapters/backup';
import { sqlStore } from '@quorate/replication-adapters/sql';
import type { SqlDatabase } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import { startPostgres } from '@quorate/testing';
import { Pool } from 'pg';
import { audit } from './audit.js';
import { MODES, SERVICES, type Stock } from './protocol.js';
import { Shop } from './shop.js';

const USAGE = `Three services sell from one stock while they are killed and cut off.

  --mode MODE     how the stock is replicated: ${MODES.join(', ')} (default sync)
  --seconds N     how long, 1 to 3600 (default 15)
  --seed N        who is killed or cut off, and when (default 1)

Exit codes: 0 the stock matches what the customers were told, 1 it does not, 2 a flag is wrong.`;
const { mode, seconds, random } = readFlags();

const server = await startPostgres({ databases: SERVICES.map((name) => name.replace('-', '_')) });
const databases = Object.fromEntries(SERVICES.map((name) => [name, server.database(name.replace('-', '_'))]));
const folder = await mkdtemp(join(tmpdir(), 'inventory-'));
const storage = folderStorage(join(folder, 'backup'));
const shop = new Shop(databases, mode, folder);
try {
  await Promise.all(shop.members.map((self) => shop.start(self)));
  // A new group needs all its members once. After that, one of them may be missing.
  await shop.until('the services sell', 200_000, () => shop.sold.size >= 30);
  console.log(`Three services sell from one stock; the mode is ${mode}.\n`);

  const soldBefore = shop.sold.size;
  await shop.replace();
  console.log(
    `stock-4 has replaced stock-3, and ${String(shop.sold.size - soldBefore)} orders were confirmed meanwhile\n`,
  );

  const endMs = systemRuntime.monotonic() + seconds * 1_000;
  const chart = showLag(endMs);
  // Kills and cuts take turns, and even a slow machine sees both.
  for (let turn = 0; turn < 2 || systemRuntime.monotonic() < endMs; turn++) {
    if (turn > 0) await sleep(systemRuntime, 500 + random() * 1_000);
    await harm(turn % 2 === 0);
  }
  await backUp('under load');
  await chart;
  const copies = await closeBooks();

  const faults = faultsOf(copies);
  const degraded = [...shop.sold.values()].filter((order) => order.degraded).length;
  // The others were never confirmed: their customers were told to try again.
  const takenBack = [...shop.takenBack].filter((order) => shop.sold.has(order)).length;
  console.log(`\n${String(shop.sold.size)} orders confirmed, ${String(degraded)} of them as degraded`);
  console.log(`${String(takenBack)} confirmed orders taken back by fail-overs and handed to their service`);
  console.log(
    `${String(shop.abandoned.size)} reservations abandoned, ${String(shop.setAside.size)} pieces set aside`,
  );
  if (faults.length === 0) {
    if (isDeepStrictEqual(await destroyAndRestore(copies), copies))
      console.log(
        'all three copies were destroyed; a backup under load and its increment restored the same stock',
      );
    else faults.push('the restored stock differs');
  }
  for (const fault of faults) console.log(`  ${fault}`);
  console.log(faults.length === 0 ? 'audit passed' : 'audit FAILED');
  process.exitCode = faults.length === 0 ? 0 : 1;
} finally {
  await shop[Symbol.asyncDispose]();
  await server.stop();
  await rm(folder, { recursive: true, force: true });
}

function readFlags() {
  try {
    const { values } = parseArgs({
      options: {
        mode: { type: 'string', default: 'sync' },
        seconds: { type: 'string', default: '15' },
        seed: { type: 'string', default: '1' },
      },
    });
    return {
      mode: choiceOption('--mode', values.mode, MODES),
      seconds: numberOption('--seconds', Number(values.seconds), { min: 1, max: 3_600 }),
      random: seededRandom(numberOption('--seed', Number(values.seed))),
    };
  } catch (error) {
    console.error(`${describeError(error)}\n\n${USAGE}`);
    process.exit(2);
  }
}

/** Runs `work` on the database of a service. */
async function withDatabase<T>(service: string, work: (db: SqlDatabase) => Promise<T>): Promise<T> {
  const pool = new Pool({ connectionString: databases[service] });
  try {
    return await work(pgDatabase(pool));
  } finally {
    await pool.end();
  }
}

function faultsOf(copies: readonly Stock[]): string[] {
  const { sold, setAside, abandoned, takenBack } = shop;
  return audit({ mode, copies, sold, setAside, abandoned, takenBack });
}

/** Ends the sales, and returns the stock of each service at the time of a last backup. */
async function closeBooks(): Promise<readonly Stock[]> {
  const fits = (copies: readonly Stock[]): boolean => faultsOf(copies).length === 0;
  let before: readonly Stock[] = [];
  // A sale whose outcome was unknown may still take effect, so the stock is counted before and after the backup.
  for (;;) {
    const copies = await shop.settle(60_000, fits);
    if (!fits(copies) || isDeepStrictEqual(copies, before)) return copies;
    await backUp('at rest');
    before = copies;
  }
}

/** Backs up the first service's copy and verifies the backup. Later calls only add what is new. */
async function backUp(when: 'under load' | 'at rest'): Promise<void> {
  if (mode === 'consensus') return shop.run('stock-1', 'back up');
  await withDatabase('stock-1', async (db) => {
    const store = await sqlStore(db);
    await backup(store, storage);
    // Under load, a fail-over may take orders out of the store that the backup has.
    await verifyBackup(storage, when === 'at rest' ? store : undefined);
  });
}

/** Kills all services and destroys their copies, restores one, and returns the stock with which all come back. */
async function destroyAndRestore(expected: readonly Stock[]): Promise<readonly Stock[]> {
  const { members } = shop;
  for (const self of members) await shop.kill(self);
  shop.beginAnew();
  if (mode === 'consensus') {
    for (const self of members) await rm(join(folder, self), { recursive: true });
  } else {
    // One table at a time: the last statement of a killed service may still run, and lock them in the other order.
    for (const table of ['quorate_replica', 'quorate_entry'])
      for (const self of members) await withDatabase(self, (db) => db.query(`truncate ${table}`));
    await withDatabase('stock-1', async (db) => restore(storage, await sqlStore(db)));
  }
  await Promise.all(members.map((self) => shop.start(self)));
  if (mode === 'consensus') await shop.run('stock-1', 'restore');
  return shop.settle(60_000, (copies) => isDeepStrictEqual(copies, expected));
}

/** Kills a service or cuts it off for a moment: usually the primary, which does the most harm. */
async function harm(kills: boolean): Promise<void> {
  const any = shop.members[Math.floor(random() * shop.members.length)] ?? '';
  const victim = random() < 0.7 ? (shop.primary() ?? any) : any;
  console.log(`           ${kills ? 'SIGKILL' : 'cut off'}: ${victim}`);
  if (kills) await shop.kill(victim);
  else shop.cutOff(victim);
  await sleep(systemRuntime, 500 + random() * 1_500);
  if (kills) await shop.start(victim);
  else shop.reconnect(victim);
}

/** Prints a line every half second: how far each service is, and how many entries or orders it lacks. */
async function showLag(endMs: number): Promise<void> {
  const beganMs = systemRuntime.monotonic();
  while (systemRuntime.monotonic() < endMs) {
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
    console.log(
      `${elapsed} s   ${shop.members.map((self, at) => `${self}: ${(cells[at] ?? '').padEnd(16)}`).join('  ')}  ${String(reservations)} reserved`,
    );
    await sleep(systemRuntime, 500);
  }
}
