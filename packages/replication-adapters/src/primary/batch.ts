/** Turns the writes that wait at a primary into entries. */
import type { Change } from '../core/messages.js';
import { type Attributes, expiryOf } from '../core/position.js';
import { expiryTime, isDue, type Step, type Transaction } from '../core/transactions.js';
import type { ReplicaLog } from '../log/replica-log.js';
import type { Entry } from '../store.js';

interface Write {
  readonly steps: readonly Step[];
}

/** A write whose condition on `key` does not hold. */
export interface Conflict<W> {
  readonly write: W;
  readonly key: string;
}

/** A plain write is a transaction of one step. */
export const stepsOf = (change: Change | Transaction): readonly Step[] =>
  'steps' in change ? change.steps : [change];

/**
 * Sorts out writes with a key that does not have the version that they expect, counting earlier writes of the same batch.
 * A key that is due has none. Its deletion goes first, made a write by `ownWrite`, so that no other clock finds it again.
 */
export async function checkConditions<W extends Write>(
  log: ReplicaLog,
  batch: readonly W[],
  clock: { now(): number },
  ownWrite: (step: Step) => W,
): Promise<{ readonly writes: readonly W[]; readonly conflicts: readonly Conflict<W>[] }> {
  const asked = batch.flatMap(({ steps }) => steps.filter(({ ifVersion }) => ifVersion !== undefined));
  if (asked.length === 0) return { writes: batch, conflicts: [] };
  const found = new Map(await Promise.all(asked.map(async ({ key }) => [key, await log.get(key)] as const)));
  const deletions: W[] = [];
  for (const [key, entry] of found) {
    const atMs = expiryOf(entry);
    if (atMs === undefined || !isDue(atMs, clock.now())) continue;
    deletions.push(ownWrite({ key, value: undefined, ifVersion: undefined, expiry: { atMs } }));
    found.delete(key);
  }
  const written = new Set<string>();
  const fails = ({ key, ifVersion }: Step): boolean => {
    if (ifVersion === undefined) return false;
    if (written.has(key)) return true;
    const entry = found.get(key);
    if (ifVersion === null) return entry?.value !== undefined;
    return entry?.seq !== ifVersion.seq || entry.epoch !== ifVersion.epoch;
  };
  const conflicts: Conflict<W>[] = [];
  const accepted = batch.filter((write) => {
    const { steps } = write;
    const failed = steps.find(fails);
    if (failed !== undefined) conflicts.push({ write, key: failed.key });
    else for (const { key, checks } of steps) if (checks !== true) written.add(key);
    return failed === undefined;
  });
  return { writes: [...deletions, ...accepted], conflicts };
}

/** The content of the entries for writes, and for each write the index of its last entry. */
export function changesOf(
  writes: readonly Write[],
  atMs: number,
): {
  readonly changes: readonly (Pick<Entry, 'atMs' | 'key' | 'value'> & Attributes)[];
  readonly ends: readonly number[];
} {
  const changes: (Pick<Entry, 'atMs' | 'key' | 'value'> & Attributes)[] = [];
  const ends = writes.map(({ steps }) => {
    const last = steps.findLast(({ checks }) => checks !== true);
    for (const step of steps) {
      const { key, value, expiry, checks } = step;
      if (checks === true) continue;
      // The values are copied, because they are kept after their writers have an answer.
      const copy = value && Buffer.from(value);
      changes.push({
        atMs,
        key,
        value: copy,
        expiresAtMs: expiryTime(expiry, atMs),
        continues: step !== last,
      });
    }
    return changes.length - 1;
  });
  return { changes, ends };
}
