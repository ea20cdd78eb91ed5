/** One service with one library, in a process of its own. It runs the workloads that its parent names. Any error ends it. */
import { createRequire } from 'node:module';
import { Pool } from 'pg';
import {
  startAdvisoryLocks,
  startDbos,
  startGraphileWorker,
  startPgBoss,
  startPlainRows,
  startRowLocks,
} from './peers.js';
import { startQuorate } from './quorate.js';
import { Ledger, Workloads } from './workloads.js';

const LIBRARIES = {
  Quorate: startQuorate,
  'graphile-worker': startGraphileWorker,
  'pg-boss': startPgBoss,
  DBOS: startDbos,
  'a plain INSERT (baseline)': startPlainRows,
  'two advisory lock calls': startAdvisoryLocks,
  'two updates of a row': startRowLocks,
};

export type Library = keyof typeof LIBRARIES;

/** The argument of this script. */
export interface Setup {
  readonly library: Library;
  readonly url: string;
  /** The manifest beside the installed peers. */
  readonly peers: string;
  readonly onlyPublishes: boolean;
}

const { library, url, peers, onlyPublishes } = JSON.parse(process.argv[2] ?? '') as Setup;

function fail(error: unknown): never {
  console.error(`${library} failed:`, error);
  process.exit(1);
}

const pool = new Pool({ connectionString: url });
await pool.query('create table if not exists orders (id text primary key, cents integer not null)');
const ledger = new Ledger();
const contender = await LIBRARIES[library]({
  url,
  pool,
  load: createRequire(peers),
  handle: onlyPublishes ? undefined : ledger.handle,
  runStep: ledger.runStep,
  fail,
});
const workloads = new Workloads(contender, ledger, pool);

process.on('message', ([name, ...args]: [keyof Workloads, ...unknown[]]) => {
  const commands = workloads as unknown as Record<typeof name, (...given: unknown[]) => Promise<unknown>>;
  commands[name](...args).then((result) => process.send?.(result ?? null), fail);
});
process.on('disconnect', () => process.exit());
process.send?.('ready');
