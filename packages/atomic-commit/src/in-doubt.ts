/**
 * Lists the prepared transactions of a database with their decisions, for dashboards.
 *
 * @packageDocumentation
 */
import { type Outcome, sqlDecisions } from '@quorate/atomic-commit';
import { errorCode, InvalidOptionError } from '@quorate/runtime';
import { isUndefinedTable, type SqlDatabase } from '@quorate/sql';
import { endByHand, listPrepared } from './recovery/forgotten.js';

/** A prepared transaction, of whatever tool. */
export interface TransactionInDoubt {
  /** Its identifier on the server. */
  readonly id: string;
  /** The name of its transaction manager; undefined if another tool prepared it. */
  readonly coordinator: string | undefined;
  /** In words: where it is, and what it blocks. */
  readonly state: string;
  /** The time since it was prepared. MySQL and MariaDB do not tell it. */
  readonly ageMs: number | undefined;
  /** Its recorded outcome; undefined if `decisions` has none. */
  readonly decision: Outcome | undefined;
}

const OWN = /^(quorate\/([^/]+)\/[^/]+)\/[^/]+$/;

/**
 * The transactions that are prepared in `db`; on MySQL and MariaDB, on its server.
 * @param decisions the database of the managers' `sqlDecisions`. It need not have their table.
 */
export async function listInDoubt(
  db: SqlDatabase,
  decisions: SqlDatabase = db,
): Promise<TransactionInDoubt[]> {
  const found: TransactionInDoubt[] = [];
  for (const { name, here, state, ageS } of await listPrepared(db)) {
    if (!here) continue;
    const ageMs = ageS === undefined ? undefined : ageS * 1000;
    found.push({
      id: name,
      coordinator: OWN.exec(name)?.[2],
      state,
      ageMs,
      decision: await decisionOf(name, decisions),
    });
  }
  return found;
}

/**
 * Commits or rolls back a prepared transaction as its recorded decision says, and returns that. It never decides.
 * @throws InvalidOptionError if `decisions` has no outcome for it
 */
export async function finishAsDecided(
  db: SqlDatabase,
  id: string,
  decisions: SqlDatabase = db,
): Promise<Outcome> {
  const outcome = await decisionOf(id, decisions);
  if (outcome === undefined)
    throw new InvalidOptionError(
      'id',
      id,
      'a transaction with a recorded decision; see quorate atomic resolve --help',
    );
  await endByHand(db, id, outcome);
  return outcome;
}

async function decisionOf(name: string, decisions: SqlDatabase): Promise<Outcome | undefined> {
  const id = OWN.exec(name)?.[1];
  try {
    return id === undefined ? undefined : await sqlDecisions(decisions).find(id);
  } catch (error) {
    if (isUndefinedTable(error) || errorCode(error) === 'SCHEMA_MISSING') return undefined;
    throw error;
  }
}
