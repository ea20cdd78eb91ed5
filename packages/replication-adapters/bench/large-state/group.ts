import type { ChildProcess } from 'node:child_process';

export const VALUE_BYTES = 100;
/** The most that etcd accepts by default. */
export const KEYS_PER_WRITE = 128;
export const PREFIX = 'item/';

/** Distinct keys in no order. */
export const keyOf = (at: number): string =>
  PREFIX + (Math.imul(at, 2_654_435_761) >>> 0).toString(16).padStart(8, '0');

/** One process of a group. */
export interface Member {
  readonly process: ChildProcess;
  /** Writes `KEYS_PER_WRITE` keys in one transaction. */
  write(from: number): Promise<unknown>;
  /** Reads one key, from this member's own copy or linearizably. */
  read(level: 'stale' | 'linearizable'): Promise<unknown>;
  page(): Promise<unknown>;
  backup(path: string): Promise<unknown>;
  snapshot?(): Promise<unknown>;
  /** The longest turn of the event loop since the last call. */
  pause?(): Promise<{ readonly ms: number; readonly cpuMs: number }>;
}

/** Three processes on loopback that sync to disk. */
export interface Group {
  readonly leader: Member;
  term(): Promise<number>;
  /** Kills a follower, and returns the function that starts it again. */
  killFollower(): Promise<() => Promise<Member>>;
}

export async function kill(child: ChildProcess): Promise<void> {
  await new Promise((resolve) => child.once('exit', resolve).kill('SIGKILL'));
}
