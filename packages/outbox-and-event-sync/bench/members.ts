// A partitioned group of one, two and four processes, whose handlers wait 5 ms, four at a time. Then the first is killed.
// `BROKERS=nats,redis` chooses some.
import { type ChildProcess, fork } from 'node:child_process';
import { join } from 'node:path';
import { queueSchema } from '@quorate/outbox-and-event-sync/postgres';
import { sleep, systemRuntime } from '@quorate/runtime';
import { migrate } from '@quorate/sql';
import { compiled, isolated } from '@quorate/testing';
import { ask, readable, reportTable } from '@quorate/testing/bench';
import { LEASE_MS, OPEN } from './member-brokers.js';
import type { Answer } from './member-process.js';
import { db, pool, server as postgres } from './stage.js';

/** More than a process handles while it is measured. */
const BACKLOG = 1_300;
const MEASURE_MS = 1_000;
const SETTINGS = {
  redis: { appendonly: 'yes' },
  mqtt: { max_queued_messages: '0', set_tcp_nodelay: 'true' },
};

const sum = (answers: readonly Answer[]): number => answers.reduce((all, { handled }) => all + handled, 0);
const tell = (members: readonly ChildProcess[]): Promise<Answer[]> =>
  Promise.all(members.map((member) => ask<Answer>(member, 'tell')));

async function measure(
  publisher: ChildProcess,
  all: readonly ChildProcess[],
): Promise<Record<string, string>> {
  let published = 0;
  const fill = async (backlog: number): Promise<void> => {
    for (const until = sum(await tell(all)) + backlog; published < until; published += 500)
      await ask(publisher, { from: published, count: 500 });
  };
  const rates: number[] = [];
  for (const count of [1, 2, 4]) {
    const members = all.slice(0, count);
    await Promise.all(members.slice(count >> 1).map((member) => ask(member, 'join')));
    do {
      await fill(200 * count);
      await sleep(systemRuntime, 100);
    } while ((await tell(members)).some(({ keys }) => keys.length === 0));
    // Partitions may take another look to reach their member.
    await sleep(systemRuntime, count === 1 ? 0 : 500);
    await fill(BACKLOG * count);
    const [before, begun] = [sum(await tell(members)), systemRuntime.monotonic()];
    await sleep(systemRuntime, MEASURE_MS);
    rates.push((1_000 * (sum(await tell(members)) - before)) / (systemRuntime.monotonic() - begun));
  }

  await fill(4_000);
  await sleep(systemRuntime, 100);
  const its = new Set((await tell(all))[0]?.keys);
  all[0]?.kill('SIGKILL');
  const killedAtMs = systemRuntime.monotonic();
  do await sleep(systemRuntime, 20);
  while (!(await tell(all.slice(1))).some(({ keys }) => keys.some((key) => its.has(key))));
  const [one = 0, two = 0, four = 0] = rates;
  return {
    'one, per second': readable(one),
    two: (two / one).toFixed(2),
    four: (four / one).toFixed(2),
    'pause after a kill, in leases': ((systemRuntime.monotonic() - killedAtMs) / LEASE_MS).toFixed(2),
  };
}

await migrate(db, queueSchema);
const program = await compiled(join(import.meta.dirname, 'member-process.ts'));
const rows: Record<string, Record<string, string>> = {};
for (const name of Object.keys(OPEN) as (keyof typeof OPEN)[]) {
  if (process.env['BROKERS']?.split(',').includes(name) === false) continue;
  const settings = name === 'redis' || name === 'mqtt' ? SETTINGS[name] : {};
  await using server = name === 'postgres' ? undefined : await isolated(name, { settings });
  const start = (): ChildProcess => fork(program, [name, (server ?? postgres).url], { execArgv: [] });
  const [publisher, all] = [start(), Array.from({ length: 4 }, start)];
  try {
    rows[name] = await measure(publisher, all);
  } finally {
    for (const child of [publisher, ...all]) child.kill('SIGKILL');
  }
}
reportTable('A partitioned group of two and four processes, as multiples of the rate of one', rows);
await pool.end();
await postgres.stop();
