/**
 * The times from which claims scan the index of due instances in PostgreSQL. While a dump or a report holds a snapshot, the entries
 * of all finished work stay at the front of that index, and a scan from the beginning would read them again for each task.
 *
 * A lane, which is one priority of one version, starts at its first due row or at the horizon, whichever is earlier. The horizon is
 * a time at which every transaction that was writing has since ended, so a row that commits late still lies after it. A row that gets
 * a time in the past, as when the server's clock is set back, is found by a scan from the beginning within `RESCAN.mostMs`.
 */
import type { Runtime } from '@quorate/runtime';
import type { SqlDatabase } from '@quorate/sql';
import { sql } from '../../sql.gen.js';
import { LANES } from '../backlog.js';
import { inBothFormats, type Versioned } from '../store.js';

interface Lane extends Versioned {
  readonly priority: number;
  fromMs: number;
}

/** Lanes as the parameters of a statement. */
export type LaneColumns = [names: string[], versions: number[], priorities: number[], fromMs: number[]];

type StartRow = Readonly<Record<'now_ms' | 'own_xid' | 'oldest_xid' | 'first_ms', number | string | null>>;

/** The starts move after so many claimed rows, and no more often than this. The first few rows are not worth a statement. */
const ADVANCE = { firstRows: 256, rows: 1, everyMs: 50 };
/** The interval between scans from the beginning, as a multiple of their duration and within bounds. */
export const RESCAN = { spacing: 100, leastMs: 1_000, mostMs: 10_000 };
/** An insert reads the clock a moment before its transaction counts as one that writes. */
const MARGIN_MS = 20;

/** See the top of this file. */
export class ScanStarts {
  readonly #db: SqlDatabase;
  readonly #runtime: Runtime;
  readonly #lanes = new Map<string, Lane[]>();
  /** The lanes that claims have read since the starts last moved. */
  readonly #scanned = new Set<Lane>();
  /** The statement in flight. */
  #move: 'advance' | 'rescan' | undefined;
  #moved: Promise<void> | undefined;
  #hasMovedBack = false;
  #horizonMs = 0;
  /** The next horizon, once all transactions before `xid` have ended. */
  #pending: { readonly atMs: number; readonly xid: number } | undefined;
  #rowsUntilAdvance = ADVANCE.firstRows;
  #advanceAt = -Infinity;
  #rescanAt = -Infinity;

  constructor(db: SqlDatabase, runtime: Runtime) {
    this.#db = db;
    this.#runtime = runtime;
  }

  /** Returns the lanes for a claim of these definitions. The starts move in the background, because an earlier start is always safe. */
  beginScan(definitions: readonly Versioned[]): LaneColumns {
    const lanes = definitions.flatMap((definition) => this.#lanesOf(definition));
    for (const lane of lanes) this.#scanned.add(lane);
    this.#hasMovedBack = false;
    const now = this.#runtime.monotonic();
    const isRescan = now >= this.#rescanAt;
    if (this.#move === undefined && this.#rowsUntilAdvance <= 0 && (isRescan || now >= this.#advanceAt))
      this.#moved = this.#advance(isRescan);
    return columnsOf(lanes, this.#rescanAt === -Infinity || (isRescan && this.#move !== 'rescan'));
  }

  /** For a claim that has found nothing: whether a scan from the beginning beside it finds a row before the starts that it had. */
  async hasMissedRows(): Promise<boolean> {
    if (this.#move === 'rescan' && this.#rescanAt > -Infinity) await this.#moved;
    return this.#hasMovedBack;
  }

  claimed(rows: number): void {
    this.#rowsUntilAdvance -= rows;
  }

  /** The next scan starts from the beginning. */
  forget(): void {
    this.#rescanAt = -Infinity;
    // A scan in flight may have come too early.
    this.#move &&= 'advance';
  }

  #lanesOf(definition: Versioned): Lane[] {
    const key = `${String(definition.version)} ${definition.name}`;
    const lanes =
      this.#lanes.get(key) ??
      inBothFormats([definition]).flatMap(({ name, version }) =>
        (version < 0 ? LANES : [0]).map((priority) => ({ name, version, priority, fromMs: 0 })),
      );
    this.#lanes.set(key, lanes);
    return lanes;
  }

  /** Never rejects. */
  async #advance(isRescan: boolean): Promise<void> {
    const lanes = isRescan ? [...this.#lanes.values()].flat() : [...this.#scanned];
    const begunAt = this.#runtime.monotonic();
    [this.#rowsUntilAdvance, this.#advanceAt] = [ADVANCE.rows, begunAt + ADVANCE.everyMs];
    this.#scanned.clear();
    this.#move = isRescan ? 'rescan' : 'advance';
    try {
      const { rows } = await this.#db.query<StartRow>(sql['scan-starts'], columnsOf(lanes, isRescan), {
        urgent: true,
      });
      if (rows[0] !== undefined) this.#moveHorizon(rows[0]);
      for (const [at, lane] of lanes.entries()) {
        const firstMs = Number(rows[at]?.first_ms ?? Infinity);
        this.#hasMovedBack ||= firstMs < lane.fromMs;
        lane.fromMs = Math.floor(Math.min(this.#horizonMs, firstMs)) - 1;
      }
      const spacingMs = RESCAN.spacing * (this.#runtime.monotonic() - begunAt);
      if (this.#move === 'rescan')
        this.#rescanAt = begunAt + Math.min(RESCAN.mostMs, Math.max(RESCAN.leastMs, spacingMs));
    } catch {
      // Claims work without the starts, and report an outage themselves.
      this.forget();
    } finally {
      this.#move = undefined;
    }
  }

  #moveHorizon(row: StartRow): void {
    const sample = { atMs: Number(row.now_ms) - MARGIN_MS, xid: Number(row.own_xid) };
    const reached = [sample, this.#pending].find(
      (one) => one !== undefined && one.xid <= Number(row.oldest_xid),
    );
    this.#horizonMs = Math.min(sample.atMs, reached?.atMs ?? this.#horizonMs);
    // After a failover the transaction ids may have gone back.
    if (reached !== undefined || (this.#pending?.xid ?? Infinity) > sample.xid) this.#pending = sample;
  }
}

function columnsOf(lanes: readonly Lane[], isRescan: boolean): LaneColumns {
  return [
    lanes.map(({ name }) => name),
    lanes.map(({ version }) => version),
    lanes.map(({ priority }) => priority),
    lanes.map(({ fromMs }) => (isRescan ? 0 : fromMs)),
  ];
}
