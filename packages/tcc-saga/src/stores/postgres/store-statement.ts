/** The statement that writes the states of sagas in PostgreSQL, and the function that keeps its plan. */
import { hash } from 'node:crypto';
import { fillSlots, HISTORY_SQL } from '@quorate/sql/internal';
import { sql } from '../../sql.gen.js';
import type { CheckedRow } from '../store.js';

/** The states come a line each, which spares the driver escaping their quotes. */
const statesIn = (parameter: string): string => `string_to_array(${parameter}::text, chr(10))`;

const storeOf = (yieldsToCancel: string): string =>
  fillSlots(sql.store, {
    history: HISTORY_SQL.postgres,
    states: statesIn('$6'),
    newMail: newMail('s.mail', 'u.mail_count'),
    yieldsToCancel,
  });

/** The function `saga_instance_store` must have the same effect, so a change of that effect needs a new function. */
export const STORE: string = storeOf("u.status = 'completed'");

/** Like {@link STORE}, for rows that all yield to a cancellation. */
export const STORE_UNLESS_CANCELLED: string = storeOf('true');

/** The call of the function, with the {@link storeValues} from this parameter on. */
export function storeFunction(first: number): string {
  const parameters = Array.from({ length: 21 }, (_, at) => `$${String(first + at)}`).map((one, at) =>
    at === 5 ? statesIn(one) : one,
  );
  return `saga_instance_store(${parameters.join(', ')}, ${HISTORY_SQL.postgres})`;
}

/** Has the parameters, the effect and the result of {@link STORE}. */
export const STORE_CALL = `select at, mail, locked from (
  select at, ${newMail('mail', '($10::integer[])[at]')} as mail, locked
  from ${storeFunction(1)}
) as stored`;

/** The parameters of these statements. */
export function storeValues(rows: readonly CheckedRow[]): unknown[] {
  return [
    rows.map((row) => row.id),
    rows.map((row) => row.fence),
    rows.map((row) => row.why),
    rows.map((row) => row.record.status),
    rows.map((row) => row.record.reason ?? null),
    rows.map((row) => row.state).join('\n'),
    rows.map((row) => row.error ?? null),
    rows.map((row) => row.attempts),
    rows.map((row) => row.delayMs),
    rows.map((row) => row.mailCount),
    rows.map((row) => row.queueKey ?? null),
    rows.map((row) => row.page?.at ?? null),
    rows.map((row) => row.page?.text ?? null),
    rows.map(({ basis }) => basis.owner),
    rows.map(({ basis }) => basis.confirmed.status),
    rows.map(({ basis }) => digestOf(basis.confirmed.state)),
    rows.map(({ basis }) => basis.unanswered?.status ?? null),
    rows.map(({ basis }) => (basis.unanswered === undefined ? null : digestOf(basis.unanswered.state))),
    rows.map(({ basis }) => basis.lastMessage),
    rows.map(({ basis }) => (basis.ended.length === 0 ? null : JSON.stringify(basis.ended))),
    rows.map(({ basis }) => basis.server ?? null),
  ];
}

/** Stands for a state that the server has already, so that it is not sent again. */
function digestOf(state: string): string {
  return hash('sha256', state);
}

/** The expression for a mail without its first `known` messages. */
function newMail(mail: string, known: string): string {
  return `array_to_string((string_to_array(${mail}, chr(10)))[${known} + 1:], chr(10))`;
}
