// The stores of the trials of tasks.
import { createVirtualRuntime, type VirtualRuntime } from '@quorate/runtime/virtual';
import { type Dialect, migrate, type SqlDatabase } from '@quorate/sql';
import { sqliteDatabase } from '@quorate/sql/sqlite';
import { memoryStore, tccSagaSchema } from '@quorate/tcc-saga';
import Database from 'better-sqlite3';
import { LAST_RELEASE } from '../../../../scripts/releases.js';
import { type OpenStore, stores } from '../integration/open-stores.js';
import { type Kit, kitOf } from './earlier-releases.js';

export interface TaskSite extends OpenStore {
  /** The clock of the store. No day passes on a server. */
  readonly runtime?: VirtualRuntime;
  /** The code of the last release, and its way to the same data. Two releases share no store in memory. */
  readonly earlier?: { readonly kit: Kit; readonly db: OpenStore['db'] };
}

export const STORES = ['memory', 'sqlite', 'postgres', 'mysql', 'mongodb'] as const;

let bundle: Promise<Kit> | undefined;

export async function openSite(store: (typeof STORES)[number]): Promise<TaskSite> {
  const runtime = createVirtualRuntime();
  if (store === 'memory') return { db: memoryStore({ runtime }), runtime, close: () => Promise.resolve() };
  const kit = await (bundle ??= kitOf(LAST_RELEASE, ['mongodb'], ['outbox', 'distributed-lock']));
  if (store === 'mongodb') {
    const { href } = new URL('../../../mongodb/test/fuzz/task-site.ts', import.meta.url);
    return ((await import(href)) as { mongoSite: (kit: Kit) => Promise<TaskSite> }).mongoSite(kit);
  }
  const site = store === 'sqlite' ? await sqliteSite(runtime) : await stores[store]?.();
  if (site === undefined) throw new Error(`there is no store ${store}`);
  return { ...site, earlier: { kit, db: site.db } };
}

async function sqliteSite(runtime: VirtualRuntime): Promise<TaskSite> {
  const client = new Database(':memory:');
  client.function('unixepoch', { varargs: true }, () => runtime.now() / 1_000);
  const db: SqlDatabase<Dialect> = sqliteDatabase(client, { runtime });
  await migrate(db, tccSagaSchema);
  return { db, runtime, close: () => Promise.resolve(client.close()) };
}
