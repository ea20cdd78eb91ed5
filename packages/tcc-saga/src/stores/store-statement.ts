/** The statement that writes the states of sagas in PostgreSQL, and the function that keeps its plan. */
import { HISTORY_SQL } from '@quorate/sql/internal';
import { sql } from '../sql.gen.js';

/** The states come a line each, which spares the driver escaping their quotes. */
const STATES = 'string_to_array($6::text, chr(10))';

/** Migration 4 contains `store.sql`, so a change to that file needs a new migration with a new function. */
export const STORE: string = sql.store
  .replace('{history}', HISTORY_SQL.postgres)
  .replace('$6::text[]', () => STATES)
  .replace('then s.mail end', `then ${newMail('s.mail', 'u.mail_count')} end`)
  .replace('select s.mail from', `select ${newMail('s.mail', 'u.mail_count')} as mail from`);

/** Like {@link STORE}, for rows that all yield to a cancellation. */
export const STORE_UNLESS_CANCELLED: string = STORE.replace(/^ *--.*\n/gm, '').replaceAll(
  "u.status = 'completed'",
  'true',
);

const PARAMETERS = Array.from({ length: 21 }, (_, at) => (at === 5 ? STATES : `$${String(at + 1)}`));

/** Has the parameters, the effect and the result of {@link STORE}. */
export const STORE_CALL = `select at, mail, locked from (
  select at, ${newMail('mail', '($10::integer[])[at]')} as mail, locked
  from saga_instance_store(${PARAMETERS.join(', ')}, ${HISTORY_SQL.postgres})
) as stored`;

/** The expression for a mail without its first `known` messages. */
function newMail(mail: string, known: string): string {
  return `array_to_string((string_to_array(${mail}, chr(10)))[${known} + 1:], chr(10))`;
}
