// pgbench, and the command `quorate-outbox sync --follow` in a process of its own.
import { execFile, fork } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { sleep, systemRuntime } from '@quorate/runtime';
import { compiled } from '@quorate/testing';
import pg from 'pg';

/** Runs the `pgbench` of the PATH, or the one that `PGBENCH` names. */
export const pgbench = (url: string, ...args: string[]) =>
  promisify(execFile)(process.env['PGBENCH'] ?? 'pgbench', [...args, url]);

/** Runs statements on a connection of their own, and returns the rows of the last. */
export async function sql(url: string, text: string): Promise<Record<string, unknown>[]> {
  const client = new pg.Client(url).on('error', () => {});
  await client.connect();
  return (
    [await client.query<Record<string, unknown>>(text).finally(() => client.end())].flat().at(-1)?.rows ?? []
  );
}

export async function until(holds: () => Promise<boolean>, everyMs = 50): Promise<void> {
  while (!(await holds())) await sleep(systemRuntime, everyMs);
}

/** Seconds from now until a query on `url` has a row. */
export async function secondsUntil(url: string, query: string): Promise<number> {
  const began = systemRuntime.monotonic();
  const client = new pg.Client(url);
  await client.connect();
  await until(async () => (await client.query(query)).rowCount !== 0, 20).finally(() => client.end());
  return (systemRuntime.monotonic() - began) / 1_000;
}

/** The CPU time of a process and of all that it has started; zero for one that is gone, or where the system does not tell. */
export function cpuSeconds(pid: number | undefined): number {
  try {
    // After the name in parentheses, fields 12 to 15 count its own ticks and those of its children that have ended.
    const ticks = readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ')[1]?.split(' ').slice(11, 15) ?? [];
    const children = readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').match(/\d+/g) ?? [];
    const parts = [...ticks.map((count) => Number(count) / 100), ...children.map(Number).map(cpuSeconds)];
    return parts.reduce((sum, part) => sum + part, 0);
  } catch {
    return 0;
  }
}

/** `SCALE=0.02` makes a quick run. */
export const scaled = (count: number): number => Math.ceil(count * Number(process.env['SCALE'] ?? 1));

/** Servers that wait for the disk. */
export const DURABLE = {
  fsync: 'on',
  full_page_writes: 'on',
  shared_buffers: '512MB',
  max_wal_size: '4GB',
  wal_retrieve_retry_interval: '10ms',
};

/** Fills pgbench's tables with so many accounts. */
export async function fill(url: string, rows: number): Promise<void> {
  await pgbench(url, '-i', '-q', '-s', String(Math.ceil(rows / 100_000)));
  await sql(url, `delete from pgbench_accounts where aid > ${rows}`);
}

/** Starts a process that follows publication `p`, and resolves once it has loaded its code. */
export async function follower(from: string, to: string, slot: string) {
  const child = fork(await compiled(join(import.meta.dirname, 'sync-process.ts')), { execArgv: [] });
  await once(child, 'message');
  const exited = once(child, 'exit');
  child.on('exit', (code) => {
    if (code !== null && code !== 0) throw new Error(`the follower of ${slot} has ended with ${code}`);
  });
  child.send(['sync', '--from', from, '--to', to, '--follow', slot, '--publication', 'p']);
  return {
    pid: child.pid,
    kill: () => (child.kill('SIGKILL'), exited),
    /** Resolves with its peak memory in megabytes. */
    async stop(): Promise<number> {
      child.kill('SIGTERM');
      const [[megabytes]] = (await Promise.all([once(child, 'message'), exited])) as [[number], unknown];
      return megabytes;
    },
  };
}
