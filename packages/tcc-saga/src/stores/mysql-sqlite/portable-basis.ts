import type { Dialect } from '@quorate/sql';
import { HISTORY_SQL } from '@quorate/sql/internal';
import type { CheckedRow } from '../store.js';

/** The condition that the database still has all that the writer remembers, for MySQL and SQLite. */
export function basisCondition(
  dialect: Dialect,
  { basis, mailCount }: CheckedRow,
): { text: string; values: unknown[] } {
  const { owner, server, confirmed, unanswered, lastMessage, ended } = basis;
  const known = unanswered === undefined ? [confirmed] : [confirmed, unanswered];
  const conditions = [
    `lease_owner = ? and (${known.map(() => 'status = ? and state = ?').join(' or ')})`,
    'mail_count >= ? and instr(mail, ?) > 0',
  ];
  // MySQL reads the table that it updates only through a derived table.
  if (ended.length > 0)
    conditions.push(
      `0 = (select n from (select count(*) as n from saga_instance where id in (${ended.map(() => '?').join(', ')}) and ended_ms is null) as c)`,
    );
  if (server !== undefined) conditions.push(`${HISTORY_SQL[dialect]} = ?`);
  const columns = known.flatMap(({ status, state }) => [status, state]);
  return {
    text: conditions.join(' and '),
    values: [
      owner,
      ...columns,
      mailCount,
      lastMessage,
      ...ended,
      ...(server === undefined ? [] : [Number(server)]),
    ],
  };
}
