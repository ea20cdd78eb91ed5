// A replica that runs a job on each tick of a clock that the test sets, and says so, until it is killed.
import { createLocks } from '@quorate/distributed-lock';
import { once, runCoordinator } from '@quorate/distributed-lock/cron';
import { leaseRowBackend } from '@quorate/distributed-lock/postgres';
import { redisBackend } from '@quorate/distributed-lock/redis';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { pgDatabase } from '@quorate/sql/pg';
import { endWithParent } from '@quorate/testing/child';
import { Redis } from 'ioredis';
import cron from 'node-cron';
import { on } from 'node:events';
import { Pool } from 'pg';

/** The first argument of the process, as JSON. */
export interface ReplicaTask {
  readonly url: string;
  /** Which scheduler decides that a tick runs here: node-cron itself, or `once` inside of any. */
  readonly by: 'coordinator' | 'once';
  readonly leaseMs: number;
  readonly seed: number;
}

const { url, by, leaseMs, seed } = JSON.parse(process.argv[2] ?? '') as ReplicaTask;
const runtime = createVirtualRuntime({ seed });

const RealDate = Date;
// node-cron reads the ambient clock, which stands still here until the test moves it.
// eslint-disable-next-line no-restricted-properties
globalThis.Date = class extends RealDate {
  constructor(...given: [] | [number]) {
    super(...(given.length === 0 ? ([runtime.now()] as const) : given));
  }

  static override now(): number {
    return runtime.now();
  }
} as DateConstructor;

endWithParent();
const backend = url.startsWith('redis')
  ? redisBackend(new Redis(url))
  : leaseRowBackend(pgDatabase(new Pool({ connectionString: url })));
const locks = createLocks(backend, { leaseMs, runtime });

const tell = (what: string): void => void process.send?.(what);
if (by === 'coordinator')
  cron
    .schedule('* * * * * *', () => tell('ran'), {
      name: `report-${String(process.ppid)}`,
      distributed: true,
      distributedLease: 800,
      runCoordinator: runCoordinator(locks),
    })
    .on('execution:skipped', ({ reason }) => tell(reason === 'not-elected' ? 'left' : String(reason)));
else
  cron.schedule('* * * * * *', async () => {
    tell((await once(locks, 'report', () => 'ran', { atLeastMs: 800 }).catch(String)) ?? 'left');
  });
tell('ready');
// One after the other: of two advances at once, the shorter may end last and set the clock back.
for await (const [toMs] of on(process, 'message')) await runtime.advance(Number(toMs) - runtime.monotonic());
