/** The oracle of the backup fuzzer: every write that was tried, with the times at which it began and was acknowledged. */

/** A write or a deletion. Each call uses another value. */
export interface Write {
  readonly key: string;
  readonly value: number | undefined;
  readonly expiresAtMs: number | undefined;
  readonly beganMs: number;
  /** Infinity while its outcome is unknown: it may take effect at any later time, or never. */
  ackedMs: number;
  /** The time at which its group was replaced by a restored one, if its outcome was unknown until then. */
  voidFromMs?: number;
}

/** A restored state must have the writes that were acknowledged by `fromMs`, and none that began after `toMs`. */
export interface Window {
  readonly fromMs: number;
  readonly toMs: number;
}

/** The keys of a restored group, and the time by which all of them were read. */
export interface RestoredState {
  readonly items: ReadonlyMap<string, { readonly value: number; readonly expiresAtMs: number | undefined }>;
  readonly readAtMs: number;
}

/** A replicated log turns an expiry into a duration and back, which moves it by the duration of a write. */
const EXPIRY_TOLERANCE_MS = 1_000;

/** Keys that only transactions write, always both with the same value. */
export const PAIR = ['left', 'right'];

function tornPair({ items }: RestoredState): string | undefined {
  const values = PAIR.map((key) => items.get(key)?.value);
  return new Set(values).size > 1 ? `a transaction is torn: ${JSON.stringify(values)}` : undefined;
}

export class WriteHistory {
  readonly writes: Write[] = [];

  /** Notes that the group began again with a restored state: every key has that value now, and no earlier write can still arrive. */
  restart(keys: readonly string[], { items }: RestoredState, beganMs: number, ackedMs: number): void {
    for (const write of this.writes) if (write.ackedMs === Infinity) write.voidFromMs ??= ackedMs;
    for (const key of keys)
      this.writes.push({
        key,
        value: undefined,
        expiresAtMs: undefined,
        ...items.get(key),
        beganMs,
        ackedMs,
      });
  }

  /** Describes the first key that no order of the writes explains. With `isOneMoment`, one time must explain all keys. */
  findMismatch(state: RestoredState, window: Window, isOneMoment: boolean): string | undefined {
    const mismatch = this.#firstWrongKey(state, window) ?? tornPair(state);
    if (mismatch !== undefined || !isOneMoment) return mismatch;
    const moments = [window.fromMs, window.toMs, ...this.writes.map(({ beganMs }) => beganMs)].filter(
      (atMs) => atMs >= window.fromMs && atMs <= window.toMs,
    );
    return moments.some((atMs) => this.#firstWrongKey(state, { fromMs: atMs, toMs: atMs }) === undefined)
      ? undefined
      : `the group never had ${JSON.stringify([...state.items])} at one moment`;
  }

  #firstWrongKey({ items, readAtMs }: RestoredState, { fromMs, toMs }: Window): string | undefined {
    for (const key of new Set([...items.keys(), ...this.writes.map((write) => write.key)])) {
      const writes = this.writes.filter((write) => write.key === key && write.beganMs <= toMs);
      const required = writes.findLast(({ ackedMs }) => ackedMs < fromMs);
      const possible = writes.filter(
        ({ ackedMs, voidFromMs = Infinity }) => ackedMs >= (required?.ackedMs ?? 0) && fromMs <= voidFromMs,
      );
      const item = items.get(key);
      const explains = ({ value, expiresAtMs = Infinity }: Write): boolean => {
        if (item === undefined) return value === undefined || expiresAtMs <= readAtMs + EXPIRY_TOLERANCE_MS;
        const restoredMs = item.expiresAtMs ?? Infinity;
        return (
          value === item.value &&
          (restoredMs === expiresAtMs || Math.abs(restoredMs - expiresAtMs) <= EXPIRY_TOLERANCE_MS)
        );
      };
      if (possible.some(explains) || (item === undefined && required === undefined)) continue;
      return `${key} is ${JSON.stringify(item)} for ${String(fromMs)} to ${String(toMs)}, after ${JSON.stringify(writes)}`;
    }
    return undefined;
  }
}
