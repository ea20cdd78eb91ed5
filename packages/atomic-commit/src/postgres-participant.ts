/**
 * PostgreSQL as a participant. `PREPARE TRANSACTION` detaches the transaction from its connection, and any connection to the
 * same database can end it. The branch keeps its own until then all the same: in a full pool the others may all belong to
 * transactions that wait for the rows of this one.
 *
 * Its answers, where a guess would be wrong (PostgreSQL 15 and 18):
 * - PREPARE of a transaction that had failed answers with the tag ROLLBACK and no error;
 * - a transaction without changes has no transaction id, which is the only sign of one that only read;
 * - `pg_xact_status` still knows, long afterwards, how a transaction id ended.
 */

import { asError } from '@quorate/runtime';
import {
  beginStatements,
  isDefiniteCommitFailure,
  type SqlConnection,
  type SqlDatabase,
  sqlStateOf,
  type SqlTransaction,
  TransactionAbortedError,
  UnknownOutcomeError,
} from '@quorate/sql';
import { BranchWork } from './branch-work.js';
import type { Branch, BranchEnd, BranchOptions, Participant } from './contract.js';
import type { Outcome } from './core/two-phase.js';
import { ParticipantSetupError } from './errors.js';
import { type HeldSession, holdSession } from './held-session.js';
import { sql } from './sql.gen.js';

const UNDEFINED_OBJECT = '42704';
const FEATURE_NOT_SUPPORTED = '0A000';
/** The code of "transaction ID … is in the future". */
const INVALID_PARAMETER_VALUE = '22023';

/** A PostgreSQL database that takes part in transactions. */
export class PostgresParticipant implements Participant<SqlTransaction> {
  #checked: Promise<void> | undefined;

  constructor(
    readonly name: string,
    private readonly db: SqlDatabase,
  ) {}

  async begin(id: string, { isolation, signal }: BranchOptions): Promise<Branch<SqlTransaction>> {
    this.#checked ??= this.#check();
    try {
      await this.#checked;
    } catch (error) {
      this.#checked = undefined;
      throw error;
    }
    const session = await holdSession(this.db, signal);
    try {
      const options = isolation === undefined ? {} : { isolation };
      for (const statement of beginStatements('postgres', options)) await session.connection.query(statement);
    } catch (error) {
      await session.end(asError(error));
      throw error;
    }
    return new PostgresBranch(this, id, session);
  }

  async inDoubt(prefix: string): Promise<readonly string[]> {
    // A standby lists none, although its primary may have some.
    await this.#refuseStandby();
    const { rows } = await this.db.query<{ readonly id: string }>(sql['in-doubt-postgres'], [
      prefix,
      `/${this.name}`,
    ]);
    return rows.map(({ id }) => id);
  }

  async finish(id: string, outcome: Outcome, connection: SqlConnection = this.db): Promise<BranchEnd> {
    try {
      await connection.query(`${outcome === 'commit' ? 'commit' : 'rollback'} prepared '${this.gid(id)}'`);
      return 'done';
    } catch (error) {
      if (sqlStateOf(error) === UNDEFINED_OBJECT) return 'missing';
      throw error;
    }
  }

  async outcomeOf(receipt: string): Promise<Outcome | undefined> {
    try {
      const { rows } = await this.db.query<{ readonly status: string | null }>(sql['outcome-postgres'], [
        receipt,
      ]);
      const status = rows[0]?.status;
      return status === 'committed' ? 'commit' : status === 'aborted' ? 'abort' : undefined;
    } catch (error) {
      // The server has not come that far: it was restored from a backup, or a fail-over lost the transaction.
      if (sqlStateOf(error) === INVALID_PARAMETER_VALUE) return 'abort';
      throw error;
    }
  }

  /** The global identifier of a branch. One server has all its databases' in one list, so the name is part of it. */
  gid(id: string): string {
    return `${id}/${this.name}`;
  }

  async #check(): Promise<void> {
    await this.#refuseStandby();
    const { rows } = await this.db.query<{ readonly slots: unknown }>(
      `select current_setting('max_prepared_transactions')::int as slots`,
    );
    if (Number(rows[0]?.slots) > 0) return;
    throw new ParticipantSetupError(
      'PREPARED_TRANSACTIONS_OFF',
      this.name,
      `has max_prepared_transactions = 0: set it to at least max_connections in postgresql.conf and restart ` +
        `the server, standbys first; each costs about 1 kB of shared memory and the locks of one more connection`,
    );
  }

  async #refuseStandby(): Promise<void> {
    const { rows } = await this.db.query<{ readonly standby: unknown }>(
      'select pg_is_in_recovery()::int as standby',
    );
    if (Number(rows[0]?.standby) === 1)
      throw new ParticipantSetupError(
        'PARTICIPANT_READ_ONLY',
        this.name,
        'is a standby: connect to the primary',
      );
  }
}

class PostgresBranch implements Branch<SqlTransaction> {
  readonly #work: BranchWork;
  #state: 'open' | 'voted' | 'ended' = 'open';
  /** The transaction id, once it is prepared. */
  #xid: string | undefined;
  #vote: Promise<unknown> | undefined;

  constructor(
    private readonly participant: PostgresParticipant,
    private readonly id: string,
    private readonly session: HeldSession,
  ) {
    this.#work = new BranchWork(session.connection);
  }

  get tx(): SqlTransaction {
    return this.#work.tx;
  }

  async hasChanges(): Promise<boolean> {
    // A failed transaction answers no more queries, and PREPARE reports that.
    if (this.#work.failure !== undefined || this.#work.changed) return true;
    // A SELECT may have called a function that writes.
    const { rows } = await this.session.connection.query<{ readonly changed: unknown }>(
      'select (pg_current_xact_id_if_assigned() is not null)::int as changed',
    );
    return Number(rows[0]?.changed) === 1;
  }

  async prepare(): Promise<string | undefined> {
    this.#work.close();
    this.#state = 'voted';
    this.#vote = this.#prepare();
    await this.#vote;
    return this.#xid;
  }

  async commitAlone(): Promise<void> {
    this.#work.close();
    this.#state = 'ended';
    let command: string | undefined;
    try {
      ({ command } = await this.session.connection.query('commit'));
    } catch (error) {
      await this.session.end(asError(error));
      throw isDefiniteCommitFailure(error) ? error : new UnknownOutcomeError(error);
    }
    await this.session.release();
    if (command === 'ROLLBACK') throw new TransactionAbortedError(this.#work.failure);
  }

  async finish(outcome: Outcome): Promise<BranchEnd> {
    if (this.#state === 'ended') return 'missing';
    if (this.#state === 'open') {
      this.#state = 'ended';
      await this.#rollback();
      return 'done';
    }
    // An abort must not overtake the request to prepare.
    await this.#vote?.catch(() => undefined);
    const end = await this.#end(outcome);
    if (end !== 'missing' || outcome === 'abort' || this.#xid === undefined) return end;
    return (await this.participant.outcomeOf(this.#xid)) === 'abort' ? 'heuristic' : 'done';
  }

  leave(): void {
    void this.session.release();
  }

  async #end(outcome: Outcome): Promise<BranchEnd> {
    try {
      const end = await this.participant.finish(this.id, outcome, this.session.connection);
      await this.session.release();
      return end;
    } catch (error) {
      await this.session.end(asError(error));
      return this.participant.finish(this.id, outcome);
    }
  }

  async #prepare(): Promise<void> {
    const gid = this.participant.gid(this.id);
    try {
      // A failed transaction is rolled back here, without an error; then it is not listed.
      const { rows } = await this.session.connection.query<{ readonly xid: string }>(
        `prepare transaction '${gid}'; select transaction::text as xid from pg_prepared_xact() where gid = '${gid}'`,
      );
      this.#xid = rows[0]?.xid;
    } catch (error) {
      await this.session.end(asError(error));
      throw sqlStateOf(error) === FEATURE_NOT_SUPPORTED ? notPreparable(this.participant.name, error) : error;
    }
    if (this.#xid !== undefined) return;
    this.#state = 'ended';
    await this.session.release();
    throw new TransactionAbortedError(this.#work.failure);
  }

  async #rollback(): Promise<void> {
    this.#work.close();
    if (this.#work.busy) {
      await this.session.end(new Error('its transaction was given up during a statement'));
      return;
    }
    try {
      await this.session.connection.query('rollback');
    } catch (error) {
      await this.session.end(asError(error));
      return;
    }
    await this.session.release();
  }
}

/** Explains why the server refused to prepare, and what helps. */
function notPreparable(participant: string, cause: unknown): ParticipantSetupError {
  const reason = String((cause as { readonly message?: unknown }).message);
  const advice = reason.includes('temporary')
    ? 'use an ordinary table, or read the temporary one in a transaction of its own'
    : /LISTEN|NOTIFY/.test(reason)
      ? 'send notifications after the commit'
      : reason.includes('session-level')
        ? 'take session locks on another connection, or with other keys'
        : 'do this in a transaction of its own';
  return new ParticipantSetupError(
    'NOT_PREPARABLE',
    participant,
    `cannot prepare this transaction (${reason}): ${advice}`,
    {
      cause,
    },
  );
}
