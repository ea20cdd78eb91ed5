import { optionNames } from '@quorate/runtime';
import type { SqlDatabase, SqlTransaction } from '@quorate/sql';
import { databaseOption } from '@quorate/sql/internal';
import type { Participant } from '../contract.js';
import { participantName } from '../core/names.js';
import { SessionQueue } from './held-session.js';
import { PostgresParticipant } from './postgres-participant.js';
import { XaParticipant } from './xa-participant.js';

/** Options of {@link sqlParticipant}. */
export interface SqlParticipantOptions {
  /**
   * The same database over a pool of its own, for recovery; two connections are enough. Without it, recovery gets the next
   * connection that becomes free, which takes up to `timeoutMs` when all of them wait for a row of a prepared branch.
   */
  readonly recovery?: SqlDatabase;
}

/**
 * A database that takes part in transactions: PostgreSQL by PREPARE TRANSACTION, MariaDB and MySQL by XA.
 *
 * `name` is part of the names of its prepared transactions: give it the same one in every process.
 *
 * PostgreSQL needs `max_prepared_transactions` above zero, at least the number of transactions at a time. Its pool should be
 * one that no other transaction waits for.
 */
export function sqlParticipant(
  name: string,
  db: SqlDatabase,
  options: SqlParticipantOptions = {},
): Participant<SqlTransaction> {
  participantName(name);
  optionNames('options', options, { recovery: true });
  const branches = new SessionQueue(databaseOption('db', db));
  const recovery =
    options.recovery === undefined
      ? branches
      : new SessionQueue(databaseOption('recovery', options.recovery, db.dialect));
  const Kind = db.dialect === 'postgres' ? PostgresParticipant : XaParticipant;
  return new Kind(name, branches, recovery);
}
