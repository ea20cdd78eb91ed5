// The users of the group. They change and scan keys on all running members at once, and keep the ledger.
import type { ReadLevel } from '@quorate/replication-adapters';
import { systemRuntime } from '@quorate/runtime';
import { pause } from '../waiting.js';
import type { Changes } from './changes.js';
import type { Group } from './group.js';
import type { Ledger, Scan } from './ledger.js';
import type { Change, Failure, Mode } from './node/protocol.js';
import type { Report } from './report.js';

/** Calls at the same time share commits and messages, which makes a run cheap. */
const FULL_BATCH = 250;
/** While nobody waits for a number of changes, a few keep coming. */
const SMALL_BATCH = 10;
const SMALL_BATCH_PAUSE_MS = 100;
const SCAN_PAUSE_MS = 500;
const MOST_MEMBERS = 4;

/** The errors that a fault may cause. Any other one fails the run. */
const EXPECTED = [
  'NO_PRIMARY',
  'UNKNOWN_OUTCOME',
  'NOT_CONFIRMED',
  'NOT_CAUGHT_UP',
  'NOT_A_MEMBER',
  'STORE_CHANGED',
  'CLOSED',
  'PROCESS_ENDED',
];

interface Parts {
  readonly mode: Mode;
  readonly group: Group;
  readonly ledger: Ledger;
  readonly changes: Changes;
  readonly report: Report;
}

/** Whether a node acknowledges a write that no other node has yet. */
export const acknowledgesAlone = (mode: Mode): boolean => mode === 'multi-primary' || mode === 'causal';

export class Clients {
  /** The members that are out of the load balancer. The steady load leaves them alone. */
  readonly withdrawn = new Set<string>();
  readonly #parts: Parts;
  #isActive = false;
  #acknowledged = 0;
  #wanted = 0;
  #latest: { readonly token: string; readonly beganMs: number } | undefined;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** Runs `work` under load. Afterwards no call is in flight. */
  async during<T>(work: () => Promise<T>): Promise<T> {
    this.#isActive = true;
    // A restored group refuses earlier tokens.
    this.#latest = undefined;
    const writers = Array.from({ length: MOST_MEMBERS }, (_, index) => this.#keepChanging(index));
    const loops = Promise.all([...writers, this.#keepScanning()]);
    try {
      return await work();
    } finally {
      this.#isActive = false;
      await loops;
    }
  }

  /** Raises the load until the group has acknowledged this many more changes. */
  async burst(count: number): Promise<void> {
    this.#wanted = this.#acknowledged + count;
    while (this.#acknowledged < this.#wanted) {
      const next = Math.min(this.#wanted, this.#acknowledged + 1_000);
      await this.#parts.report.until('the group takes more writes', () => this.#acknowledged >= next);
    }
  }

  /** Repeats each change until the node has acknowledged it. */
  async insist(node: string, changes: readonly Change[], atOnce = FULL_BATCH): Promise<void> {
    for (let from = 0; from < changes.length; from += atOnce) {
      let left = changes.slice(from, from + atOnce);
      await this.#parts.report.until(`${node} takes writes`, async () => {
        left = await this.#send(node, left);
        return left.length === 0;
      });
    }
  }

  /** Undefined if the scan fails. */
  async scan(node: string, prefix: string, level: ReadLevel): Promise<Scan | undefined> {
    const beganMs = systemRuntime.now();
    const outcome = await this.#parts.group.attempt(node, 'scan', prefix, level);
    if ('result' in outcome)
      return { prefix, rows: outcome.result, beganMs, endedMs: systemRuntime.now(), freshAsOfMs: beganMs };
    this.#failed('scan', node, outcome.failure);
    return undefined;
  }

  async #keepChanging(index: number): Promise<void> {
    const { group, changes } = this.#parts;
    while (this.#isActive) {
      const node = group.members[index];
      if (node !== undefined && group.isRunning(node) && !this.withdrawn.has(node)) {
        const length = this.#acknowledged < this.#wanted ? FULL_BATCH : SMALL_BATCH;
        const batch = Array.from({ length }, () => changes.next());
        const failed = await this.#send(node, batch);
        if (length === FULL_BATCH && failed.length === 0) continue;
      }
      await pause(SMALL_BATCH_PAUSE_MS);
    }
  }

  async #keepScanning(): Promise<void> {
    const { group, ledger, changes, report } = this.#parts;
    for (let turn = 0; this.#isActive; turn++) {
      const node = group.judged[turn % group.judged.length];
      if (node !== undefined && group.isRunning(node) && !this.withdrawn.has(node)) {
        const { level, ...promise } = this.#levelFor(node, turn);
        const scan = await this.scan(node, changes.prefix(), level);
        const problems = scan === undefined ? [] : ledger.judge({ ...scan, ...promise });
        if (problems.length > 0)
          report.wrong(`a scan (${JSON.stringify(level)}) on ${node} is wrong`, problems);
        if (scan !== undefined) report.count('scans');
      }
      await pause(SCAN_PAUSE_MS);
    }
  }

  /** A level that the mode offers, and how its promise differs from that of `newest`. */
  #levelFor(node: string, turn: number): { level: ReadLevel; freshAsOfMs?: number; onlyOf?: string } {
    const { mode } = this.#parts;
    if (acknowledgesAlone(mode)) return { level: 'eventual', onlyOf: node };
    if (mode === 'quorum' || this.#latest === undefined || turn % 5 < 2) return { level: 'newest' };
    return { level: { atLeast: this.#latest.token }, freshAsOfMs: this.#latest.beganMs };
  }

  /** Returns the changes that were not acknowledged. */
  async #send(node: string, changes: readonly Change[]): Promise<Change[]> {
    const { group, ledger, report } = this.#parts;
    const beganMs = systemRuntime.now();
    const calls = changes.map((change) => ({ change, entry: ledger.begin(change, node, beganMs) }));
    const answer = await group.attempt(node, 'change', changes);
    const endedMs = systemRuntime.now();
    const failed: Change[] = [];
    for (const [at, { change, entry }] of calls.entries()) {
      const outcome = 'failure' in answer ? answer : answer.result[at];
      if (outcome === undefined) throw new Error(`${node} did not answer for ${change.key}`);
      if ('failure' in outcome) {
        if (outcome.failure.definite) entry.refuse();
        this.#failed('change', node, outcome.failure);
        failed.push(change);
      } else {
        entry.acknowledge(endedMs);
        this.#acknowledged++;
        this.#latest = { token: outcome.result, beganMs };
        report.count(change.value === undefined ? 'deletions' : 'writes');
        if (change.ttlMs !== undefined) report.count('writes that expire');
      }
    }
    return failed;
  }

  #failed(call: string, node: string, { code, message }: Failure): void {
    const { mode, report } = this.#parts;
    report.count(`failed ${call}s`);
    // Over a log, a member on a new disk rejects calls until it is refilled.
    if (EXPECTED.includes(code) || (mode === 'consensus' && code === 'STORE_DIVERGED'))
      report.warn(`a ${call} failed: ${message}`);
    else report.wrong(`a ${call} on ${node} failed with ${code}`, [message]);
  }
}

/** All parts of a run. */
export interface World extends Parts {
  readonly clients: Clients;
}
