/**
 * PostgreSQL as a participant. `PREPARE TRANSACTION` detaches the transaction from its connection, and any connection to the
 * same database can end it. The branch keeps its own until then all the same: in a full pool the others may all belong to
 * transactions that wait for the rows of this one.
 *
 * Its answers, where a guess would be wrong (PostgreSQL 15 and 18):
 * - COMMIT of a transaction that had failed answers with the tag ROLLBACK and no error;
 * - only a superuser, or the role that was current at PREPARE, may end a prepared transaction; a member of it may not;
 * - a transaction without changes has no transaction id, which is the only sign of one that only read;
 * - `pg_xact_status` still knows, long afterwards, how a transaction id ended.
 */

import {
  isDefiniteCommitFailure,
  quoteIdentifier,
  type SqlConnection,
  sqlStateOf,
  type SqlTransaction,
  TransactionAbortedError,
  UnknownOutcomeError,
} from '@quorate/sql';
import { beginStatements, checkOwnSession } from '@quorate/sql/internal';
import { BranchWork } from './branch-work.js';
import type { Branch, BranchEnd, BranchOptions, CallOptions, Participant } from '../contract.js';
import { idleLimitMs } from '../core/idle-limit.js';
import type { Outcome } from '../core/two-phase.js';
import { ParticipantSetupError } from '../errors.js';
import type { HeldSession, SessionQueue } from './held-session.js';
import { sql } from '../sql.gen.js';

const UNDEFINED_OBJECT = '42704';
const FEATURE_NOT_SUPPORTED = '0A000';
const IN_FAILED_TRANSACTION = '25P02';
const INSUFFICIENT_PRIVILEGE = '42501';
/** The code of "transaction ID … is in the future". */
const INVALID_PARAMETER_VALUE = '22023';

/** A PostgreSQL database that takes part in transactions. */
export class PostgresParticipant implements Participant<SqlTransaction> {
  /** The server's own limit for idle transactions, which ours never raises. Set once the server has passed its checks. */
  #serverIdleMs: number | undefined;

  constructor(
    readonly name: string,
    private readonly branches: SessionQueue,
    private readonly recovery: SessionQueue,
  ) {}

  async begin(id: string, { isolation, signal, timeoutMs }: BranchOptions): Promise<Branch<SqlTransaction>> {
    const session = await this.branches.hold(signal, timeoutMs);
    try {
      this.#serverIdleMs ??= await this.#check(session);
      const statements = [...beginStatements('postgres', isolation === undefined ? {} : { isolation })];
      if (timeoutMs !== undefined) {
        const idleMs = Math.min(this.#serverIdleMs, idleLimitMs(timeoutMs));
        statements.push(`set local idle_in_transaction_session_timeout = ${String(idleMs)}`);
      }
      // SHOW takes no snapshot, so the work's first statement still does.
      const { rows } = await session.query([...statements, 'show role'].join('; '));
      return new PostgresBranch(this, id, session, String(rows[0]?.['role']));
    } catch (error) {
      await session.end(error);
      throw error;
    }
  }

  inDoubt(prefix: string, { signal }: CallOptions = {}): Promise<readonly string[]> {
    return this.recovery.first(signal, async (session) => {
      // A standby lists none, although its primary may have some.
      await this.#refuseStandby(session);
      const values = [prefix, `/${this.name}`];
      const { rows } = await session.query<{ readonly id: string }>(sql['in-doubt.postgres'], values);
      return rows.map(({ id }) => id);
    });
  }

  finish(id: string, outcome: Outcome, { signal }: CallOptions = {}): Promise<BranchEnd> {
    return this.recovery.first(signal, async (session) => {
      try {
        return await this.end(session, id, outcome);
      } catch (error) {
        if (sqlStateOf(error) !== INSUFFICIENT_PRIVILEGE) throw error;
        return this.#endAsOwner(session, id, outcome, signal);
      }
    });
  }

  async outcomeOf(receipt: string, { signal }: CallOptions = {}): Promise<Outcome | undefined> {
    try {
      const { rows } = await this.recovery.first(signal, (session) =>
        session.query<{ readonly status: string | null }>(sql['outcome.postgres'], [receipt]),
      );
      const status = rows[0]?.status;
      return status === 'committed' ? 'commit' : status === 'aborted' ? 'abort' : undefined;
    } catch (error) {
      // The server has not come that far: it was restored from a backup, or a fail-over lost the transaction.
      if (sqlStateOf(error) === INVALID_PARAMETER_VALUE) return 'abort';
      throw error;
    }
  }

  /** Ends a prepared branch on a connection that is outside of any transaction. */
  async end(connection: SqlConnection, id: string, outcome: Outcome): Promise<BranchEnd> {
    try {
      await connection.query(`${outcome === 'commit' ? 'commit' : 'rollback'} prepared '${this.gid(id)}'`);
      return 'done';
    } catch (error) {
      if (sqlStateOf(error) === UNDEFINED_OBJECT) return 'missing';
      throw error;
    }
  }

  /** The global identifier of a branch. One server has all its databases' in one list, so the name is part of it. */
  gid(id: string): string {
    return `${id}/${this.name}`;
  }

  /** Ends a branch that another role prepared, such as the login before a rotation. */
  async #endAsOwner(
    session: HeldSession,
    id: string,
    outcome: Outcome,
    signal: AbortSignal | undefined,
  ): Promise<BranchEnd> {
    const { rows } = await session.query<Readonly<Record<'owner' | 'login' | 'role' | 'circular', string>>>(
      `select owner, session_user as login, current_setting('role') as role,
        pg_has_role(owner, session_user, 'member')::text as circular from pg_prepared_xacts where gid = $1`,
      [this.gid(id)],
    );
    if (rows[0] === undefined) return 'missing';
    const { owner, login, role, circular } = rows[0];
    // COMMIT PREPARED refuses to run in a transaction, so the role is the session's. Behind a pooler others would get it.
    await checkOwnSession(this.recovery.db, session, { signal });
    session.reset = setRole(role);
    try {
      await session.query(setRole(owner));
    } catch (cause) {
      if (sqlStateOf(cause) !== INSUFFICIENT_PRIVILEGE) throw cause;
      const grant = `grant ${quoteIdentifier('postgres', owner)} to ${quoteIdentifier('postgres', login)}`;
      // PostgreSQL refuses a grant that would make two roles members of each other.
      const cure =
        circular === 'true'
          ? `let a process with the login ${quoteIdentifier('postgres', owner)} end it, or use quorate atomic resolve with that login`
          : `run: ${grant}`;
      const problem = `cannot end ${id}, which another role prepared; ${cure}`;
      throw new ParticipantSetupError('RECOVERY_DENIED', this.name, problem, { cause });
    }
    return this.end(session, id, outcome);
  }

  /** Refuses a server that cannot take part, and returns its limit for idle transactions. */
  async #check(connection: SqlConnection): Promise<number> {
    await this.#refuseStandby(connection);
    const { rows } = await connection.query<{ readonly slots: unknown; readonly idle: unknown }>(
      `select current_setting('max_prepared_transactions')::int as slots, setting as idle ` +
        `from pg_settings where name = 'idle_in_transaction_session_timeout'`,
    );
    if (Number(rows[0]?.slots) > 0) return Number(rows[0]?.idle) || Infinity;
    throw new ParticipantSetupError(
      'PREPARED_TRANSACTIONS_OFF',
      this.name,
      `has max_prepared_transactions = 0: set it to at least max_connections in postgresql.conf and restart ` +
        `the server, standbys first; each costs about 1 kB of shared memory and the locks of one more connection`,
    );
  }

  async #refuseStandby(connection: SqlConnection): Promise<void> {
    const { rows } = await connection.query<{ readonly standby: unknown }>(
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
  /** `voted` from the moment at which PREPARE is sent. */
  #state: 'open' | 'voted' | 'ended' = 'open';
  /** The transaction id, once it is prepared. */
  #xid: string | undefined;
  #vote: Promise<unknown> | undefined;

  /** `role` is the one that the session had before the work. */
  constructor(
    private readonly participant: PostgresParticipant,
    private readonly id: string,
    private readonly session: HeldSession,
    private readonly role: string,
  ) {
    this.#work = new BranchWork(session);
  }

  get tx(): SqlTransaction {
    return this.#work.tx;
  }

  async hasChanges(): Promise<boolean> {
    await this.#work.drain();
    // A failed transaction answers no more queries, and its vote reports that.
    if (this.#work.failure !== undefined || this.#work.changed || this.#work.isMisused) return true;
    // A SELECT may have called a function that writes.
    const { rows } = await this.session.query<{ readonly changed: unknown }>(sql['changed.postgres']);
    return Number(rows[0]?.changed) !== 0;
  }

  async prepare(): Promise<string | undefined> {
    this.#vote = this.#prepare();
    await this.#vote;
    return this.#xid;
  }

  async commitAlone(): Promise<void> {
    try {
      await this.#work.seal();
    } catch (error) {
      await this.finish('abort');
      throw error;
    }
    this.#state = 'ended';
    const { command } = await this.session
      .last(() => this.session.query('commit'))
      .catch((error: unknown) => {
        throw isDefiniteCommitFailure(error) ? error : new UnknownOutcomeError(error);
      });
    if (command === 'ROLLBACK') throw new TransactionAbortedError(this.#work.failure);
  }

  async finish(outcome: Outcome, options?: CallOptions): Promise<BranchEnd> {
    this.#work.close();
    // An abort must not overtake the request to prepare.
    await this.#vote?.catch(() => undefined);
    const state = this.#state;
    this.#state = 'ended';
    if (state !== 'voted') {
      if (state === 'ended' || this.session.busy)
        await this.session.end(new Error('its transaction was given up'));
      else await this.session.last(() => this.session.query('rollback')).catch(() => undefined);
      return state === 'open' ? 'done' : 'missing';
    }
    const end = await this.session
      .last(() => this.participant.end(this.session, this.id, outcome))
      .catch(() => this.participant.finish(this.id, outcome, options));
    if (end !== 'missing' || outcome === 'abort' || this.#xid === undefined) return end;
    return (await this.participant.outcomeOf(this.#xid, options)) === 'abort' ? 'heuristic' : 'done';
  }

  leave(): void {
    this.#work.close();
    const isIdle = this.#xid !== undefined && !this.session.busy;
    void (isIdle ? this.session.release() : this.session.end(new Error('its branch was left to recovery')));
  }

  async #prepare(): Promise<void> {
    await this.#work.seal();
    const gid = this.participant.gid(this.id);
    this.#state = 'voted';
    try {
      // Deferred triggers run under the role of the work. The branch then belongs to the role of the pool, which will end it.
      const { rows } = await this.session.query<{ readonly xid: string }>(
        `set constraints all immediate; ${setRole(this.role)}; prepare transaction '${gid}'; ` +
          `select transaction::text as xid from pg_prepared_xact() where gid = '${gid}'`,
      );
      this.#xid = rows[0]?.xid;
    } catch (error) {
      if (sqlStateOf(error) === IN_FAILED_TRANSACTION) {
        this.#state = 'open';
        throw new TransactionAbortedError(this.#work.failure);
      }
      await this.session.end(error);
      throw sqlStateOf(error) === FEATURE_NOT_SUPPORTED ? notPreparable(this.participant.name, error) : error;
    }
    if (this.#xid === undefined) throw new TransactionAbortedError(this.#work.failure);
  }
}

function setRole(role: string): string {
  return `set role ${role === 'none' ? role : quoteIdentifier('postgres', role)}`;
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
