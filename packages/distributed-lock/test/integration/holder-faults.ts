import { createLocks, type LockBackend, type Locks } from '@quorate/distributed-lock';
import { checkLockHistory, LockHistory } from '@quorate/distributed-lock/conformance';
import { compiled } from '@quorate/testing';
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { afterEach, describe, expect, it } from 'vitest';
import type { HolderMessage, HolderTask } from './holder.fixture.js';

/** The place where processes take locks. */
export interface HolderWorld extends Pick<HolderTask, 'backend' | 'url'> {
  /** A backend of this process, beside theirs. */
  readonly connect: () => LockBackend;
  /** A write to the protected resource, if there are fences. */
  readonly guarded?: (key: string, fence: number) => Promise<boolean>;
}

const HOLDER = await compiled(fileURLToPath(new URL('holder.fixture.ts', import.meta.url)));

/** Starts a process that takes a lock; it ends with this one at the latest. */
export function startHolder(task: HolderTask): ChildProcess {
  return fork(HOLDER, [JSON.stringify(task)], {
    execArgv: ['--enable-source-maps'],
    stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
  }).once('exit', (code, signal) => {
    // A test that fails for it sees only a closed channel.
    if (signal !== 'SIGKILL') console.error(`the holder of ${task.key} ended with ${String(signal ?? code)}`);
  });
}

type Told<T extends HolderMessage['type']> = Extract<HolderMessage, { readonly type: T }>;

/** The next message of the process, which has to be of that type. */
export async function told<T extends HolderMessage['type']>(child: ChildProcess, type: T): Promise<Told<T>> {
  const [message] = (await once(child, 'message')) as [HolderMessage];
  expect(message.type).toBe(type);
  return message as Told<T>;
}

/** Checks for any backend with leases: processes that hold a lock, or wait for one, are killed or stopped. */
export function holderFaults(world: () => HolderWorld): void {
  const children = new Set<ChildProcess>();
  const made = new Set<Locks>();
  afterEach(async () => {
    for (const child of children) child.kill('SIGKILL');
    await Promise.all([...made].map((locks) => locks.close()));
    children.clear();
    made.clear();
  });

  const start = (key: string, leaseMs: number): ChildProcess => {
    const { backend, url } = world();
    const child = startHolder({ backend, url, key, leaseMs });
    children.add(child);
    return child;
  };
  const locksOf = (history: LockHistory, leaseMs: number): Locks => {
    const locks = createLocks(history.backend(world().connect()), { leaseMs });
    made.add(locks);
    return locks;
  };
  /** The process has the lock, and acts under it from now on. */
  const entered = async (history: LockHistory, key: string, child: ChildProcess): Promise<Told<'held'>> => {
    const held = await told(child, 'held');
    const { owner, fence } = held;
    history.events.push({ type: 'granted', key, owner, mode: 'exclusive', fence });
    history.entered({ key, owner, mode: 'exclusive' });
    return held;
  };

  describe('processes', () => {
    it('that are killed while they hold or wait block nobody, and the queue keeps its order', async () => {
      const key = 'killed';
      const history = new LockHistory();
      const locks = locksOf(history, 30_000);
      const { waiting, fencing } = locks.capabilities;
      // Without a queue, nobody can be seen waiting.
      const queued = (count: number): Promise<void> =>
        expect
          .poll(async () => (await locks.inspect(key)).waiting, { interval: 5 })
          .toBe(waiting === 'retry' ? 0 : count);
      // Both must keep their leases until they are killed, also over a stall of three seconds.
      const holder = start(key, 5_000);
      const held = await entered(history, key, holder);
      const dead = start(key, 5_000);
      await queued(1);
      const alive = locks.acquire(key);
      await queued(2);
      dead.kill('SIGKILL');
      holder.kill('SIGKILL');
      history.left({ key, owner: held.owner, mode: 'exclusive' });
      const lease = await alive;
      history.entered(lease);
      if (fencing !== 'none') expect(lease.fence).toBeGreaterThan(held.fence);
      expect(await locks.inspect(key)).toMatchObject({ holders: [{ owner: lease.owner }], waiting: 0 });
      history.left(lease);
      expect(await lease.release()).toBe('released');
      expect(checkLockHistory(history.events, locks.capabilities)).toEqual([]);
    });

    it('that are suspended beyond their lease notice the loss, and the guarded resource refuses them', async () => {
      const key = 'frozen';
      const history = new LockHistory();
      const locks = locksOf(history, 30_000);
      const { guarded } = world();
      const child = start(key, 1_000);
      const held = await entered(history, key, child);
      if (guarded !== undefined) expect(await guarded(key, held.fence)).toBe(true);
      child.kill('SIGSTOP');
      // A stopped process does nothing; its behaviour afterwards is checked below.
      history.left({ key, owner: held.owner, mode: 'exclusive' });
      const lease = await locks.acquire(key);
      history.entered(lease);
      if (guarded !== undefined) {
        expect(lease.fence).toBeGreaterThan(held.fence);
        expect(await guarded(key, lease.fence)).toBe(true);
      }
      const wrote = told(child, 'wrote');
      child.send('write');
      child.kill('SIGCONT');
      expect(await wrote).toEqual({ type: 'wrote', accepted: false, held: false });
      const released = told(child, 'released');
      child.send('release');
      expect(await released).toEqual({ type: 'released', result: 'lost', aborted: true });
      expect(lease.held).toBe(true);
      history.left(lease);
      expect(await lease.release()).toBe('released');
      expect(checkLockHistory(history.events, locks.capabilities)).toEqual([]);
    });
  });
}
