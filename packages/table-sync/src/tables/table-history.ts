/** The identity of the history in which a table's key or watermark is a position. */
import type { SqlConnection } from '@quorate/sql';
import { OutboxError } from '../errors.js';

/** The origin, and a number that never falls within one history. MySQL has no identity that its replicas share. */
const HISTORY = {
  postgres: `select concat((select system_identifier from pg_control_system()), '/', oid, ' ',
    txid_snapshot_xmax(txid_current_snapshot())) as history from pg_database where datname = current_database()`,
  mysql: `select concat(lower(hex(database())), ' 0') as history`,
};

/** Stands for the database that holds the position. Source and position then move together, also through a dump. */
const OWN = 'own';

const readHistory = async (db: SqlConnection): Promise<string> =>
  String((await db.query(HISTORY[db.dialect])).rows[0]?.['history']);
const readOrigin = async (db: SqlConnection): Promise<string> => (await readHistory(db)).replace(/ .*/, '');

/** The form in which a target saves the history of its source. */
export async function historyToSave(target: SqlConnection, history: string): Promise<string> {
  return history.startsWith(`${await readOrigin(target)} `) ? OWN : history;
}

/** Reverses {@link historyToSave}. */
export async function savedHistory(
  target: SqlConnection,
  saved: string | undefined,
): Promise<string | undefined> {
  return saved === OWN ? `${await readOrigin(target)} 0` : saved;
}

/** Reads the history of a source. Throws `SOURCE_CHANGED` unless it continues `saved`. */
export async function checkHistory(db: SqlConnection, saved: string | undefined): Promise<string> {
  const history = await readHistory(db);
  if (saved === undefined) return history;
  const [[origin, count], [savedOrigin, savedCount]] = [history.split(' '), saved.split(' ')];
  if (origin === savedOrigin && Number(count) >= Number(savedCount)) return history;
  throw new OutboxError(
    'SOURCE_CHANGED',
    `the position of this run belongs to ${origin === savedOrigin ? 'a later state of the source, which has gone back in time' : 'another database'}. ` +
      'Connect to the right one; or, to copy this one, empty the copy and delete its row of sync_position',
  );
}
