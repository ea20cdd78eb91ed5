/** The claims of one coordinator in PostgreSQL. */
import type { Runtime } from '@quorate/runtime';
import type { SqlDatabase } from '@quorate/sql';
import { optionalRoutine, withSchema } from '@quorate/sql/internal';
import { CLAIM_CALL, CLAIM_CALL_WITH_CANDIDATES, claimStatement, type DueRows } from './claim-statement.js';
import { withPrunedMs, withQueues } from './housekeeping.js';
import { ScanStarts } from './scan-starts.js';
import { type ClaimedInstance, inBothFormats, recordOf, versionAndTurn } from './store.js';
import { sqlStarvation, withNotes } from './sql-notes.js';
import type { Candidate, Starvation } from './starvation.js';

/** A number, as text if the user's pool does not parse it. */
export type Numeric = number | string;

export interface InstanceRow {
  readonly id: string;
  readonly definition: string;
  readonly version: Numeric;
  readonly shape: string;
  readonly status: string;
  readonly reason: string | null;
  readonly input: string;
  readonly state: string;
  readonly attempts: Numeric;
  readonly mail: string;
  readonly mail_count: Numeric;
  readonly queued: Numeric | null;
}

interface ClaimedRow extends InstanceRow {
  readonly rank: Numeric;
  readonly fence: Numeric;
  readonly now_ms: Numeric;
  readonly remaining_ms: Numeric;
  readonly created_ms: Numeric;
  readonly pruned_ms: Numeric | null;
  readonly server: string;
}

/** A row of `CLAIM_CALL`. */
type CallRow = (ClaimedRow | { readonly id: null }) & {
  readonly notes: Numeric;
  readonly backdated_ms: Numeric | null;
  readonly candidates: string | null;
};

/** See the top of this file. */
export class PostgresClaims {
  readonly starts: ScanStarts;
  readonly #ifMigrated = optionalRoutine();
  readonly #db: SqlDatabase;
  readonly #starvation: Starvation;
  /** The last expiry of the note `BACKDATED` that a claim has seen. */
  #backdatedMs = 0;

  constructor(db: SqlDatabase, runtime: Runtime) {
    this.starts = new ScanStarts(db, runtime);
    this.#db = db;
    this.#starvation = sqlStarvation(db, runtime);
  }

  /** A backdated row may lie before the start of its lane. */
  #noteBackdating(backdatedMs: number): void {
    if (backdatedMs !== this.#backdatedMs) this.starts.forget();
    this.#backdatedMs = backdatedMs;
  }

  /** `Store.claim`. */
  async claim(
    owner: string,
    definitions: readonly { readonly name: string; readonly version: number }[],
    limit: number,
    leaseMs: number,
    retries: boolean,
    ids?: readonly string[],
  ): Promise<ClaimedInstance[]> {
    const send = async <Row>(
      text: string,
      [names, versions, ...more]: readonly unknown[],
    ): Promise<readonly Row[]> =>
      (
        await this.#db.query<Row>(text, [owner, names, versions, limit, leaseMs, retries, ...more], {
          urgent: true,
        })
      ).rows;
    const runAsIs = (
      due: DueRows,
      lists: readonly unknown[],
      readsNotes = false,
    ): Promise<readonly ClaimedRow[]> =>
      withPrunedMs(
        (pruned) =>
          withSchema('tccSagaSchema', () => send<ClaimedRow>(claimStatement(due, pruned, readsNotes), lists)),
        's.definition',
      );
    const run: typeof runAsIs = async (due, lists) =>
      (await withNotes(() => runAsIs(due, lists, true))) ?? runAsIs(due, lists);
    const scan = async (): Promise<readonly ClaimedRow[]> => {
      const sampled = this.#starvation.toSample(definitions);
      const call = sampled.length === 0 ? CLAIM_CALL : CLAIM_CALL_WITH_CANDIDATES;
      const lists = [...this.starts.beginScan(definitions), this.#backdatedMs];
      const answer = (await withNotes(() => this.#ifMigrated(() => send<CallRow>(call, lists)))) ?? [];
      this.#noteBackdating(Number(answer[0]?.backdated_ms ?? this.#backdatedMs));
      const claimed =
        Number(answer[0]?.notes) === 0
          ? answer.filter((row) => row.id !== null)
          : await run('lanes', this.starts.beginScan(definitions));
      const candidates = answer.find((row) => row.candidates !== null)?.candidates ?? '[]';
      await this.#starvation.sample(sampled, JSON.parse(candidates) as Candidate[], claimed, limit);
      return claimed;
    };
    const rows = await withQueues(async (isMigrated) => {
      if (isMigrated && ids === undefined) return scan();
      const wanted = inBothFormats(definitions);
      return run(isMigrated ? 'among' : 'unmigrated', [
        wanted.map((one) => one.name),
        wanted.map((one) => one.version),
        ids ?? null,
      ]);
    });
    this.starts.claimed(rows.length);
    // An update returns its rows in any order.
    return rows
      .toSorted((a, b) => Number(a.rank) - Number(b.rank))
      .map((row) =>
        Object.assign(instanceOf(row), {
          state: row.state,
          server: row.server,
          fence: Number(row.fence),
          nowMs: Number(row.now_ms),
          remainingMs: Number(row.remaining_ms),
          createdMs: Number(row.created_ms),
          prunedMs: Number(row.pruned_ms),
        }),
      );
  }
}

/** The fields that a claimed and a stored instance share. */
export function instanceOf(row: InstanceRow): Omit<ClaimedInstance, 'fence' | 'nowMs' | 'remainingMs'> {
  const { id, definition, shape, mail } = row;
  const [attempts, mailCount] = [Number(row.attempts), Number(row.mail_count)];
  const input = JSON.parse(row.input) as unknown;
  const record = recordOf(row.status, row.reason, row.state);
  return { id, definition, shape, attempts, input, record, mail, mailCount, ...versionAndTurn(row) };
}
