// pgbench, and the command `quorate-outbox sync --follow` in a process of its own.
import { execFile, fork } from 'node:child_process';
import { once } from 'node:events';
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
    kill: () => (child.kill('SIGKILL'), exited),
    /** Resolves with its peak memory in megabytes. */
    async stop(): Promise<number> {
      child.kill('SIGTERM');
      const [[megabytes]] = (await Promise.all([once(child, 'message'), exited])) as [[number], unknown];
      return megabytes;
    },
  };
}
