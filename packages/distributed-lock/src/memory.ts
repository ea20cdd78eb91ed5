import type {
  ClaimId,
  ClaimWatch,
  ConvertResult,
  LockBackend,
  LockCapabilities,
} from '@quorate/distributed-lock';
import { LockClosedError } from '@quorate/distributed-lock';
import { optionNames, type Runtime, systemRuntime, type Timer } from '@quorate/runtime';
import { Deadlines } from '@quorate/runtime/internal';
import { claimKey, LockTable } from './core/lock-table.js';

/** Capabilities of locks in memory, for the clients of one space. */
export const memoryCapabilities: LockCapabilities = Object.freeze({
  fencing: 'volatile',
  fifo: true,
  waiting: 'push',
  releasedOnCrash: 'time',
  safety: 'single-node',
  modes: Object.freeze(['exclusive', 'shared', 'permits'] as const),
  upgrade: true,
  downgrade: true,
  leaseMs: Object.freeze({ min: 1, max: 2 ** 40 }),
  maxKeyBytes: 255,
});

/** The shared state of locks in memory. Backends of the same space exclude each other. */
export interface MemoryLockSpace {
  /** A client of this space. */
  backend(): LockBackend;
}

/** A new space of locks, inside this process. */
export function memoryLockSpace(options: { readonly runtime?: Runtime } = {}): MemoryLockSpace {
  optionNames('memoryLockSpace', options, { runtime: true });
  const { runtime = systemRuntime } = options;
  const table = new LockTable();
  const watches = new Map<string, ClaimWatch>();
  /** The next expiry of each key. */
  const timers = new Map<string, { readonly atMs: number; readonly timer: Timer }>();
  const deadlines = new Deadlines(runtime);

  /** Runs one operation on a key, notifies the claims that it granted, and schedules the key's next expiry. */
  const run = <T>(key: string, operation: (nowMs: number) => T): T => {
    const result = operation(runtime.monotonic());
    for (const { owner, grant } of table.takeHandOvers()) watches.get(claimKey(key, owner))?.changed(grant);
    const atMs = table.nextExpiryMs(key);
    if (atMs === timers.get(key)?.atMs) return result;
    timers.get(key)?.timer.cancel();
    timers.delete(key);
    if (atMs === undefined) return result;
    const timer = deadlines.setTimer(atMs - runtime.monotonic(), () => {
      timers.delete(key);
      run(key, (nowMs) => table.expire(key, nowMs));
    });
    timers.set(key, { atMs, timer });
    return result;
  };

  const backend = (): LockBackend => {
    let closed = false;
    const own = new Set<string>();
    const call = <T>(key: string, operation: (nowMs: number) => T): Promise<T> =>
      // eslint-disable-next-line @typescript-eslint/require-await -- a throw becomes a rejection
      (async () => {
        if (closed) throw new LockClosedError();
        return run(key, operation);
      })();
    const forget = (watch: string): void => {
      own.delete(watch);
      watches.delete(watch);
    };
    const watched = <T extends ConvertResult>(result: T, { key, owner }: ClaimId, watch: ClaimWatch): T => {
      if (result.state === 'waiting') {
        own.add(claimKey(key, owner));
        watches.set(claimKey(key, owner), watch);
      }
      return result;
    };
    return {
      name: 'memory',
      capabilities: memoryCapabilities,
      claim: (request, _, watch) =>
        call(request.key, (nowMs) => watched(table.claim(request, nowMs), request, watch)),
      convert: (request, _, watch) =>
        call(request.key, (nowMs) => watched(table.convert(request, nowMs), request, watch)),
      renew: (claim, leaseMs) => call(claim.key, (nowMs) => table.renew(claim, leaseMs, nowMs)),
      release(claim) {
        forget(claimKey(claim.key, claim.owner));
        return call(claim.key, (nowMs) => table.release(claim, nowMs));
      },
      inspect: (key) => call(key, (nowMs) => table.inspect(key, nowMs)),
      close() {
        closed = true;
        for (const watch of [...own]) forget(watch);
        return Promise.resolve();
      },
    };
  };
  return { backend };
}

/** A backend of a space of its own: mutual exclusion among the callers of one `createLocks`, in this process. */
export function memoryBackend(options: { readonly runtime?: Runtime } = {}): LockBackend {
  optionNames('memoryBackend', options, { runtime: true });
  return memoryLockSpace(options).backend();
}
