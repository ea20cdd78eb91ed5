// @tier slow
import { createLocks } from '@quorate/distributed-lock';
import { once, runCoordinator } from '@quorate/distributed-lock/cron';
import { memoryLockSpace } from '@quorate/distributed-lock/memory';
import { leaseRowBackend, lockSchema } from '@quorate/distributed-lock/postgres';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { migrate } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import { compiled, freshDatabase, service } from '@quorate/testing';
import { type ChildProcess, fork } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { Pool } from 'pg';
import { afterEach, describe, expect, it } from 'vitest';
import type { ReplicaTask } from './cron.fixture.js';

const REPLICA = await compiled(fileURLToPath(new URL('cron.fixture.ts', import.meta.url)));

const replicas = new Set<ChildProcess>();
afterEach(() => {
  for (const replica of replicas) replica.kill('SIGKILL');
  replicas.clear();
});

/** The next thing that a replica says. */
function said(replica: ChildProcess): Promise<unknown> {
  return new Promise((resolve) => replica.once('message', resolve).once('exit', resolve));
}

async function start(task: ReplicaTask): Promise<ChildProcess> {
  const replica = fork(REPLICA, [JSON.stringify(task)], { execArgv: ['--enable-source-maps'] });
  replicas.add(replica);
  expect(await said(replica)).toBe('ready');
  return replica;
}

/** Sets the clock of a replica to a tick, and resolves with what it did then. */
function tick(replica: ChildProcess, second: number): Promise<unknown> {
  replica.send(second * 1_000);
  return said(replica);
}

/** Each tick runs once, and a killed replica leaves the next to the other. `between` is the time between two ticks. */
async function expectOnce(task: Omit<ReplicaTask, 'seed'>, between?: () => Promise<void>): Promise<void> {
  const both = await Promise.all([start({ ...task, seed: 1 }), start({ ...task, seed: 2 })]);
  const [early, late] = both;
  expect((await Promise.all(both.map((replica) => tick(replica, 1)))).sort()).toEqual(['left', 'ran']);
  for (const replica of both) replica.send(1_900);
  await between?.();
  expect(await tick(early, 2)).toBe('ran');
  early.send(2_300);
  expect(await tick(late, 2)).toBe('left');
  early.kill('SIGKILL');
  await between?.();
  expect(await tick(late, 3)).toBe('ran');
  late.kill('SIGKILL');
}

describe('two replicas whose clocks differ by 300 ms', () => {
  it('run each tick of node-cron once, and after a kill the other has the next', async () => {
    await expectOnce({ url: await service('redis'), by: 'coordinator', leaseMs: 60_000 });
  });

  it('run each tick of any scheduler once, and after a kill the other has the next', async () => {
    await using database = await freshDatabase('postgres');
    const pool = new Pool({ connectionString: database.url });
    await migrate(pgDatabase(pool), lockSchema);
    const locks = createLocks(leaseRowBackend(pgDatabase(pool)));
    await expectOnce({ url: database.url, by: 'once', leaseMs: 8_000 }, () =>
      expect.poll(async () => (await locks.inspect('report')).holders).toEqual([]),
    );
    await locks.close();
    await pool.end();
  });
});

describe('once', () => {
  it('is not repeated by a machine that comes late, nor after the locks were closed', async () => {
    const runtime = createVirtualRuntime();
    const space = memoryLockSpace({ runtime });
    const [early, late] = [0, 1].map(() => createLocks(space.backend(), { runtime, leaseMs: 30_000 }));
    if (early === undefined || late === undefined) throw new Error('two locks were made');
    expect(await once(early, 'report', () => 'done')).toBe('done');
    await runtime.advance(4_000);
    expect(await once(late, 'report', () => 'done')).toBeUndefined();
    await runtime.advance(1_100);
    expect(await once(late, 'report', () => 'again')).toBe('again');
    await late.close();
    expect(await once(early, 'report', () => 'done')).toBeUndefined();
    await runtime.advance(30_000);
    expect(await once(early, 'report', () => 'next')).toBe('next');
    await early.close();
  });

  it('passes on what the job throws, also a time-out of its own', async () => {
    const locks = createLocks(memoryLockSpace().backend());
    await using taken = await locks.acquire('other');
    const work = (): Promise<unknown> => locks.acquire('other', { waitMs: 1 });
    await expect(once(locks, 'report', work)).rejects.toThrow(/"other" did not become free/);
    await taken.release();
    await locks.close();
  });

  it('refuses tasks of node-cron without a name, which every replica would run', async () => {
    const locks = createLocks(memoryLockSpace().backend());
    const key = '6c84fb90-12c4-11e1-840d-7b25c5ee775a:2026-01-01T00:00:00.000Z';
    await expect(runCoordinator(locks).shouldRun(key, 1_000)).rejects.toThrow(/name must be set/);
    await locks.close();
  });
});
