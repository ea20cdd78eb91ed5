/** The statement that writes the states of sagas in PostgreSQL, and the function that keeps its plan. */
import { HISTORY_SQL } from '@quorate/sql/internal';
import { sql } from '../sql.gen.js';
import { fillSlots } from './sql-slots.js';

/** The states come a line each, which spares the driver escaping their quotes. */
const STATES = 'string_to_array($6::text, chr(10))';

const storeOf = (yieldsToCancel: string): string =>
  fillSlots(sql.store, {
    history: HISTORY_SQL.postgres,
    states: STATES,
    newMail: newMail('s.mail', 'u.mail_count'),
    yieldsToCancel,
  });

/** The function of migration 4 must have the same effect, so a change of that effect needs a new function. */
export const STORE: string = storeOf("u.status = 'completed'");

/** Like {@link STORE}, for rows that all yield to a cancellation. */
export const STORE_UNLESS_CANCELLED: string = storeOf('true');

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
