// The first release accepted any connection as a transaction. Its ways to make one end here.
import { InvalidOptionError } from '@quorate/runtime';
import { type Call, sendingCall } from '../calls/open-calls.js';
import type { Dialect, SqlConnection, SqlTransaction } from '../contract.js';
import { isMissingSavepoint, sqlStateOf } from '../core/classify.js';
import { copyValues } from '../core/copy-values.js';
import { adoptWatched, sqlConnection, type RunStatement } from '../database.js';
import { INTERNALS, type WithInternals } from '../handle-internals.js';

const NO_ACTIVE_TRANSACTION = '25P01';

type Send = <T>(statement: () => Promise<T>) => Promise<T>;

/**
 * A connection that is also accepted as a transaction, but then first asks the server whether one is open: outside of
 * one, a message would be committed without its rows.
 */
export function checkedConnection<D extends Dialect>(
  dialect: D,
  run: RunStatement,
  enterCall: (call: Call) => void = () => undefined,
): SqlTransaction<D> {
  const connection = sqlConnection(dialect, run);
  let isCheckDue = false;
  let check: Promise<void> | undefined;

  function afterCheck<T>(work: () => Promise<T>): Promise<T> {
    const call = sendingCall();
    const send: Send = (statement) => call?.send(statement) ?? statement();
    if (isCheckDue) check ??= checkInTransaction(connection, send).finally(() => (check = undefined));
    isCheckDue = false;
    return check ? check.then(() => send(work)) : work();
  }

  const made: SqlTransaction<D> & WithInternals = {
    dialect,
    [INTERNALS]: {
      expectTransaction: () => void (isCheckDue = true),
      enter(call) {
        enterCall(call);
        return true;
      },
    },
    query(text, given) {
      const values = isCheckDue || check !== undefined ? copyValues(given) : given;
      return afterCheck(() => connection.query(text, values));
    },
    savepoint(work) {
      const adapter = {
        dialect: dialect as 'postgres',
        enterCall,
        run: (_: unknown, ...statement: Parameters<RunStatement>) => run(...statement),
      };
      return afterCheck(() =>
        (adoptWatched(run, adapter) as SqlTransaction<Dialect> as SqlTransaction<D>).savepoint(work),
      );
    },
  };
  return made;
}

async function checkInTransaction(connection: SqlConnection<Dialect>, send: Send): Promise<void> {
  const refusal = (): Error =>
    new InvalidOptionError('tx', connection, 'a transaction under way, as in db.transaction((tx) => ...)');
  // A savepoint of SQLite begins a transaction, so it proves nothing.
  if (connection.dialect === 'sqlite') throw refusal();
  try {
    await connection.query('savepoint quorate_check');
    await send(() => connection.query('release savepoint quorate_check'));
  } catch (error) {
    const isOutside = sqlStateOf(error) === NO_ACTIVE_TRANSACTION || isMissingSavepoint(error);
    throw isOutside ? refusal() : error;
  }
}
