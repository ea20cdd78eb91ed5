import { optionNames } from '@quorate/runtime';
import type { PruneOptions, SqlDatabase, SqlTransaction } from '@quorate/sql';
import {
  awaitStandbys,
  databaseOption,
  ours,
  pruneInBatches,
  withPlaceholders,
  withSchema,
  withLiterals,
} from '@quorate/sql/internal';
import type { CallOptions, Decision, DecisionLog, LastResource, Participant } from '../contract.js';
import type { Outcome } from '../core/two-phase.js';
import { sql } from '../sql.gen.js';

interface DecisionRow {
  readonly id: string | Uint8Array;
  readonly outcome: string | Uint8Array;
  readonly receipts: unknown;
}

/**
 * Decisions as rows of the table `tx_decision`, in PostgreSQL, MariaDB or MySQL; `migrate(db, decisionSchema)` makes it.
 * Every process that can reach the database can finish the transactions of the others.
 *
 * They are as durable as a COMMIT of that server. Give it a pool that the participants do not use, so that a decision never
 * waits for a transaction that waits for it.
 *
 * With `lastResource`, a participant in the same database, that participant need not prepare, because the decision
 * commits with its changes (last resource commit).
 */
export function sqlDecisions(db: SqlDatabase, options: SqlDecisionsOptions = {}): SqlDecisions {
  optionNames('options', options, { lastResource: true });
  return new SqlDecisions(databaseOption('db', db), options.lastResource);
}

/** Options of {@link sqlDecisions}. */
export interface SqlDecisionsOptions {
  /** A participant whose database has the table `tx_decision`. */
  readonly lastResource?: Participant<SqlTransaction>;
}

/** Decisions in a table. Made by {@link sqlDecisions}. */
export class SqlDecisions implements DecisionLog {
  readonly exclusive = false;

  readonly lastResource: LastResource | undefined;
  readonly #db: SqlDatabase;

  /** @internal */
  constructor(db: SqlDatabase, participant: Participant<SqlTransaction> | undefined) {
    this.#db = ours(db);
    if (participant === undefined) return;
    this.lastResource = {
      participant: participant.name,
      decide: async (tx, { id, receipts }) => {
        const connection = ours(tx as SqlTransaction, db);
        const [stored] = await store(connection, id, 'commit', JSON.stringify(receipts));
        // Only recovery stores an outcome of this transaction, and it stores no commit.
        return stored === undefined ? 'abort' : outcomeOf(stored);
      },
    };
  }

  async decide({ id, receipts }: Decision, outcome: Outcome, options?: CallOptions): Promise<Outcome> {
    for (;;) {
      const [stored] = await store(this.#db, id, outcome, JSON.stringify(receipts), options);
      // None where the stored one was pruned in between.
      if (stored !== undefined) return outcomeOf(stored);
    }
  }

  async find(id: string, options?: CallOptions): Promise<Outcome | undefined> {
    // All columns, so that a table of another version is found out before anything depends on it.
    const select = 'select id, outcome, receipts, completed_at from tx_decision where id = ?';
    const [row] = await rowsOf(this.#db, withPlaceholders(this.#db.dialect, select), [id], options);
    if (row === undefined) return undefined;
    // Recovery acts on this answer.
    await awaitStandbys({ dialect: this.#db.dialect, query: (text) => this.#db.query(text, [], options) });
    return outcomeOf(row);
  }

  async unfinished(prefix: string, options?: CallOptions): Promise<readonly Decision[]> {
    // As text, because a client may rename the keys of JSON, which are the names of participants.
    const receipts = this.#db.dialect === 'postgres' ? 'receipts::text as receipts' : 'receipts';
    const open = `select id, ${receipts} from tx_decision where completed_at is null and`;
    // No byte of UTF-8 is as high as 0xff.
    const rows = await (this.#db.dialect === 'postgres'
      ? rowsOf(this.#db, `${open} starts_with(id, $1)`, [prefix], options)
      : rowsOf(
          this.#db,
          `${open} id between ? and ?`,
          [prefix, Buffer.from([...Buffer.from(prefix), 0xff])],
          options,
        ));
    return rows.map(({ id, receipts }) => ({
      id: String(id),
      receipts: (typeof receipts === 'string' ? JSON.parse(receipts) : receipts) as Decision['receipts'],
    }));
  }

  async complete(ids: readonly string[], options?: CallOptions): Promise<void> {
    if (this.#db.dialect === 'postgres') {
      const update = 'update tx_decision set completed_at = clock_timestamp() where id = any ($1)';
      await rowsOf(this.#db, update, [ids], options);
      return;
    }
    for (let from = 0; from < ids.length; from += 1_000) {
      const some = ids.slice(from, from + 1_000);
      const places = some.map(() => '?').join(', ');
      const update = `update tx_decision set completed_at = utc_timestamp(3) where id in (${places})`;
      await rowsOf(this.#db, withLiterals(update, some), [], options);
    }
  }

  async openEpoch({ id, receipts }: Decision, options?: CallOptions): Promise<void> {
    await store(this.#db, id, 'commit', JSON.stringify(receipts), options);
  }

  async hasEpoch(epoch: string, _id: string, options?: CallOptions): Promise<boolean> {
    return (await this.find(epoch, options)) !== undefined;
  }

  /**
   * Deletes decisions that every participant followed longer ago, and returns how many. Keep them for longer than a process
   * can stall and come back: one that wakes up later could take the missing record for its own to write.
   */
  async prune(options: PruneOptions): Promise<number> {
    const text = this.#db.dialect === 'postgres' ? sql['prune.postgres'] : sql['prune.mysql'];
    return pruneInBatches(options, async (olderThanMs, limit) => {
      const { rowCount } = await this.#db.query(text.replace('{limit}', String(limit)), [olderThanMs]);
      return rowCount;
    });
  }
}

/** Stores an outcome unless one is stored, and returns the stored one. */
async function store(
  connection: Pick<SqlDatabase, 'dialect' | 'query'>,
  id: string,
  outcome: Outcome,
  receipts: string,
  options?: CallOptions,
): Promise<readonly DecisionRow[]> {
  if (connection.dialect === 'postgres')
    return rowsOf(connection, sql['decide.postgres'], [id, outcome, receipts], options);
  const insert =
    `insert ignore into tx_decision (id, outcome, receipts, completed_at) ` +
    `values (?, ?, ?, if(? = 'abort', utc_timestamp(3), null))`;
  const { rowCount } = await withSchema('decisionSchema', () =>
    connection.query(insert, [id, outcome, receipts, outcome], options),
  );
  if (rowCount === 1) return [{ id, outcome, receipts }];
  return rowsOf(connection, 'select outcome from tx_decision where id = ?', [id], options);
}

async function rowsOf(
  connection: Pick<SqlDatabase, 'dialect' | 'query'>,
  text: string,
  values: readonly unknown[],
  options: CallOptions | undefined,
): Promise<readonly DecisionRow[]> {
  const { rows } = await withSchema('decisionSchema', () =>
    connection.query<DecisionRow>(text, values, options),
  );
  return rows;
}

function outcomeOf({ outcome }: DecisionRow): Outcome {
  return String(outcome) === 'commit' ? 'commit' : 'abort';
}
