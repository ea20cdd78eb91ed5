/**
 * Lets one backup or pruning at a time change a storage, with nothing but its four functions.
 *
 * A run writes `lock/<id>.held` and then lists the storage. Of two runs, at least one sees the other, and steps back. The
 * holder rewrites its file as a lease; a file that stays the same for that long is of a process that died.
 *
 * A write that had no answer may still arrive. So a run that died, or ended with such a write, leaves `lock/<id>.failed`,
 * and the next backup uses other file names: see `fence` in series.ts. Where a role may not delete, `lock/<id>.done` says
 * that the other files of a run no longer count.
 */
import { backoff, randomId, type Runtime, sleep } from '@quorate/runtime';
import { CLOSE_GRACE_MS, holdLease } from '@quorate/runtime/internal';
import { BackupError } from './series.js';
import { type BackupStorage, REMOVE_PARTIAL_FILES, type SweptStorage } from './storage.js';

/** The default wait for another run, in milliseconds. */
export const LOCK_WAIT_MS = 600_000;
const MIN_LEASE_MS = 30_000;
const FILE = /^lock\/([\da-z]+)\.(held|failed|done)$/;

/** Options of {@link withLock}. */
export interface LockOptions {
  readonly runtime: Runtime;
  /** The deadline of a call to the storage. A slow storage gets a longer lease. */
  readonly timeoutMs: number;
  readonly waitMs: number;
  readonly signal?: AbortSignal | undefined;
}

/** A storage while this run holds its lock. */
export interface LockedStorage extends BackupStorage {
  /** If a write of an earlier run may still arrive, calls `fence` once, and then forgets those runs. */
  fenceFailedRuns(fence: () => Promise<void>): Promise<void>;
}

/** Runs `work` while no other run changes the storage. Throws `BACKUP_RUNNING`. */
export async function withLock<T>(
  storage: SweptStorage,
  options: LockOptions,
  work: (locked: LockedStorage) => Promise<T>,
): Promise<T> {
  const { runtime } = options;
  const leaseMs = Math.max(MIN_LEASE_MS, options.timeoutMs / 2);
  let renewals = 0;
  const claim = (id: string): Promise<void> =>
    storage.put(`lock/${id}.held`, Buffer.from(`${String(leaseMs)} ${String(++renewals)}`));
  const { id, sentAtMs, failed } = await acquire(storage, options, claim);
  const lease = holdLease({
    runtime,
    what: 'the lock of the backups',
    leaseMs,
    sentAtMs,
    renew: () => claim(id).then(() => true),
    // A lease that runs out ends the next write.
    report: () => undefined,
    keepAlive: false,
  });
  const writes = { unanswered: 0 };
  const checkLease = (): void => {
    if (lease.isHeld()) return;
    const why =
      'the lock of the storage was not renewed in time, so another backup may have begun; try again';
    throw new BackupError('BACKUP_RUNNING', why);
  };
  const forgetFailedRuns = async (): Promise<void> => {
    for (const run of failed.splice(0)) await forget(storage, run, ['held', 'failed']);
  };
  try {
    await storage[REMOVE_PARTIAL_FILES]?.();
    return await work({
      get: (name) => storage.get(name),
      list: () => storage.list(),
      async put(name, bytes) {
        checkLease();
        writes.unanswered++;
        await storage.put(name, bytes);
        writes.unanswered--;
        checkLease();
      },
      async delete(name) {
        checkLease();
        await storage.delete(name);
      },
      async fenceFailedRuns(fence) {
        if (failed.length > 0) await fence();
        await forgetFailedRuns();
      },
    });
  } finally {
    await lease.stop(CLOSE_GRACE_MS);
    // One failed run is enough to cause a fence, and the files of many would use up the last room on a full disk.
    const leaving =
      writes.unanswered > 0
        ? mark(storage, id, 'failed').then(forgetFailedRuns)
        : forget(storage, id, ['held']);
    // If the storage is away, the lease runs out.
    await leaving.catch(() => undefined);
  }
}

async function acquire(
  storage: BackupStorage,
  { runtime, waitMs, signal }: LockOptions,
  claim: (id: string) => Promise<void>,
): Promise<{ readonly id: string; readonly sentAtMs: number; readonly failed: string[] }> {
  const giveUpAtMs = runtime.monotonic() + waitMs;
  const pauses = backoff(runtime, { minMs: 50, maxMs: 2_000 });
  const seen = new Map<string, { readonly content: string; readonly atMs: number }>();
  const hasDied = async (id: string): Promise<boolean> => {
    const askedAtMs = runtime.monotonic();
    const content = Buffer.from((await storage.get(`lock/${id}.held`)) ?? []).toString();
    const before = seen.get(id);
    if (before?.content === content)
      return askedAtMs - before.atMs >= (Number.parseFloat(content) || MIN_LEASE_MS);
    seen.set(id, { content, atMs: runtime.monotonic() });
    return false;
  };
  for (;;) {
    signal?.throwIfAborted();
    const { held } = await listRuns(storage);
    for (const id of held) if (await hasDied(id)) await mark(storage, id, 'failed');
    if (held.length === 0) {
      const [id, sentAtMs] = [Buffer.from(randomId(runtime)).toString('hex'), runtime.monotonic()];
      await claim(id);
      const runs = await listRuns(storage);
      if (runs.held.every((other) => other === id)) return { id, sentAtMs, failed: runs.failed };
      await forget(storage, id, ['held']);
    }
    if (runtime.monotonic() >= giveUpAtMs) {
      const why = `another backup or pruning of this storage did not end within waitMs (${String(waitMs)} ms); try again later`;
      throw new BackupError('BACKUP_RUNNING', why);
    }
    await sleep(runtime, pauses.nextMs(), { signal });
  }
}

async function listRuns(
  storage: BackupStorage,
): Promise<{ readonly held: string[]; readonly failed: string[] }> {
  const runs = { held: new Set<string>(), failed: new Set<string>(), done: new Set<string>() };
  for (const name of await storage.list()) {
    const [, id, state] = FILE.exec(name) ?? [];
    if (id !== undefined) runs[state as keyof typeof runs].add(id);
  }
  return {
    held: [...runs.held].filter((id) => !runs.failed.has(id) && !runs.done.has(id)),
    failed: [...runs.failed].filter((id) => !runs.done.has(id)),
  };
}

function mark(storage: BackupStorage, id: string, state: 'failed' | 'done'): Promise<void> {
  return storage.put(`lock/${id}.${state}`, Buffer.from(state));
}

async function forget(storage: BackupStorage, id: string, states: readonly string[]): Promise<void> {
  try {
    for (const state of states) await storage.delete(`lock/${id}.${state}`);
  } catch {
    await mark(storage, id, 'done');
  }
}
