/** The oracle of the backup fuzzer: every write that was tried, with the times at which it began and was acknowledged. */

/** A write or a deletion. Each value is used once. */
export interface Write {
  readonly key: string;
  readonly value: number | undefined;
  readonly expiresAtMs: number | undefined;
  readonly beganMs: number;
  /** Infinity while its outcome is unknown: it may take effect at any later time, or never. */
  ackedMs: number;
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

export class WriteHistory {
  readonly writes: Write[] = [];

  /** Describes the first key that no order of the writes explains. With `isOneMoment`, one time must explain all keys. */
  findMismatch(state: RestoredState, window: Window, isOneMoment: boolean): string | undefined {
    const mismatch = this.#firstWrongKey(state, window);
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
      const possible = writes.filter(({ ackedMs }) => ackedMs >= (required?.ackedMs ?? 0));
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
