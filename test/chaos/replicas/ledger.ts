/**
 * The oracle: every call that may have changed a key, and the states that a scan may therefore show.
 *
 * One rule serves all modes. A call replaces those that had ended before it began, and either of two overlapping calls may
 * win. Where the last write wins by hybrid logical time this holds too, because the nodes share this machine's wall clock.
 * The modes differ in which acknowledged calls a scan must see, and in which of them survive the loss of a disk.
 */
import type { Change, Row } from './node/protocol.js';

interface Call extends Change {
  readonly node: string;
  readonly beganMs: number;
  /** Infinite without an acknowledgement, since the call may take effect at any later time. */
  endedMs: number;
  effect: 'certain' | 'possible' | 'none';
}

export interface Scan {
  readonly prefix: string;
  readonly rows: readonly Row[];
  readonly beganMs: number;
  readonly endedMs: number;
  /** The scan must see the calls that were acknowledged before this time. */
  readonly freshAsOfMs: number;
  /** Limits that promise to the calls of one node. */
  readonly onlyOf?: string;
}

/** Stands for the state of a key that all nodes have agreed on. */
const AGREED = { node: 'all nodes', beganMs: 0, endedMs: 0, effect: 'certain' } as const;

export class Ledger {
  readonly #calls = new Map<string, Call[]>();

  /** Notes a call. Its outcome is unknown until one of the returned functions is called. */
  begin(change: Change, node: string, beganMs: number): { acknowledge(atMs: number): void; refuse(): void } {
    const call: Call = { ...change, node, beganMs, endedMs: Infinity, effect: 'possible' };
    const calls = this.#callsOf(change.key);
    calls.push(call);
    this.#calls.set(change.key, calls);
    return {
      acknowledge: (endedMs) => void Object.assign(call, { endedMs, effect: 'certain' }),
      refuse: () => void Object.assign(call, { effect: 'none' }),
    };
  }

  /** Allows the loss of the calls that a node has acknowledged since the last agreement. */
  mayLoseCallsOf(node: string): void {
    for (const call of [...this.#calls.values()].flat())
      if (call.node === node && call.effect === 'certain') call.effect = 'possible';
  }

  /** Goes back to a backup that was made since the last agreement. */
  restore(backup: { readonly beganMs: number; readonly endedMs: number }): void {
    for (const call of [...this.#calls.values()].flat()) {
      if (call.beganMs > backup.endedMs) call.effect = 'none';
      else if (call.endedMs >= backup.beganMs && call.effect === 'certain') call.effect = 'possible';
    }
  }

  /** Takes the content that all nodes have at rest as the new beginning. No scan may go back behind it. */
  agree(rows: readonly Row[]): void {
    this.#calls.clear();
    for (const [key, value, expires] of rows)
      this.#calls.set(key, [{ ...AGREED, key, value, ...(expires && { ttlMs: Infinity }) }]);
  }

  /** A line for each key that the scan shows, or leaves out, against the promise. */
  judge(scan: Scan): string[] {
    const { rows, prefix } = scan;
    const problems = rows
      .filter(([key], at) => !key.startsWith(prefix) || key <= (rows[at - 1]?.[0] ?? ''))
      .map(([key]) => `${key} is out of place`);
    const found = new Map(rows.map((row) => [row[0], row]));
    const known = [...this.#calls.keys()].filter((key) => key.startsWith(prefix));
    for (const key of new Set([...found.keys(), ...known])) {
      const row = found.get(key);
      const candidates = this.#candidates(key, scan);
      if (candidates.some((call) => this.#explains(call, row, scan))) continue;
      const state = row === undefined ? 'is missing' : `is ${row[1]}${row[2] ? ' with an expiry' : ''}`;
      const expected = candidates.slice(0, 4).map((call) => describe(call, scan));
      problems.push(`${key} ${state}, but should be ${expected.join(' or ')}`);
    }
    return problems;
  }

  /** The calls of which one must be the last that the scan has seen. */
  #candidates(key: string, { freshAsOfMs, onlyOf, endedMs }: Scan): Call[] {
    const calls = this.#callsOf(key).filter((call) => call.effect !== 'none' && call.beganMs <= endedMs);
    const replacedBeforeMs = calls
      .filter((call) => call.effect === 'certain' && call.endedMs < freshAsOfMs)
      .filter(({ node }) => onlyOf === undefined || node === onlyOf)
      .reduce((latest, { beganMs }) => Math.max(latest, beganMs), 0);
    return calls.filter((call) => call.endedMs >= replacedBeforeMs);
  }

  #explains({ value, ttlMs, beganMs, endedMs }: Call, row: Row | undefined, scan: Scan): boolean {
    if (row === undefined) return value === undefined || beganMs + (ttlMs ?? Infinity) <= scan.endedMs;
    const hasExpired = endedMs + (ttlMs ?? Infinity) < scan.beganMs;
    return row[1] === value && row[2] === (ttlMs !== undefined) && !hasExpired;
  }

  #callsOf(key: string): Call[] {
    return this.#calls.get(key) ?? [{ ...AGREED, key }];
  }
}

function describe({ value, ttlMs, node, beganMs }: Call, scan: Scan): string {
  const when = node === AGREED.node ? 'at the last audit' : `${scan.endedMs - beganMs} ms ago`;
  return `${value ?? 'deleted'}${ttlMs === undefined ? '' : ` for ${ttlMs} ms`} (on ${node} ${when})`;
}
