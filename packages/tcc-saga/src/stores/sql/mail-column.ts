/** Statements on the column `mail`, in any dialect. They send only the messages that they are about. */
import type { Dialect, SqlConnection } from '@quorate/sql';
import { textOf, unprepared } from '@quorate/sql/internal';
import { ask } from './housekeeping.js';
import { marks } from './portable-rows.js';
import { afterBlanks, linesOf, mailOf, type MailRange } from '../mail-lines.js';
import { NO_LIMIT } from '../store.js';

type Connection = SqlConnection<Dialect>;
/** A piece of SQL and the values of its placeholders. */
type Expression = [text: string, ...values: (string | number)[]];

/** A literal that means the same whether or not the server has backslash escapes. */
const NEWLINE = "'\n'";

/** `Store.mailCounts` in a database. */
export async function mailCounts(db: Connection, ids: readonly string[]): Promise<Map<string, number>> {
  const { rows } = await ask<{ id: string | Uint8Array; mail_count: unknown }>(
    unprepared(db),
    `select id, mail_count from saga_instance where id in (${marks(ids)})`,
    ...ids,
  );
  return new Map(rows.map((row) => [textOf(row.id), Number(row.mail_count)]));
}

/** `Store.messages` in a database. SQLite cannot split a text, and runs in this process anyway. */
export async function messages(connection: Connection, range: MailRange): Promise<string[]> {
  const isWhole = connection.dialect === 'sqlite';
  const [part, ...values] = isWhole ? ['mail'] : linesSql(connection.dialect, range);
  const text = `select ${part} as part from saga_instance where id = ? and mail_count > ?`;
  const { rows } = await ask<{ part: string }>(connection, text, ...values, range.id, range.from);
  const lines = linesOf(rows[0]?.part ?? '');
  return isWhole ? lines.slice(range.from, range.to) : lines;
}

/** The mail for a writer that knows so many messages. */
export async function unreadMail(connection: Connection, id: string, known: number): Promise<string> {
  return afterBlanks(known, mailOf(await messages(connection, { id, from: known, to: NO_LIMIT })));
}

/** `Store.copyMail` in a database. */
export async function copyMail(tx: Connection, range: MailRange, toId: string): Promise<void> {
  const [part, ...values] = await mailSql(tx, range);
  // MySQL reads the table that it updates only through a derived table, which the limit keeps apart.
  const copied = `(select part from (select ${part} as part from saga_instance where id = ? limit 1) as earlier)`;
  const text = `update saga_instance set mail = ${concat(tx, 'mail', copied)}, mail_count = mail_count + ? where id = ?`;
  await ask(tx, text, ...values, range.id, range.to - range.from, toId);
}

/** `Store.cutMail` in a database. */
export async function cutMail(
  tx: Connection,
  kept: MailRange,
  before: readonly string[],
  after: readonly string[],
): Promise<void> {
  const [part, ...values] = await mailSql(tx, kept);
  const count = before.length + kept.to - kept.from + after.length;
  const text = `update saga_instance set mail = ${concat(tx, '?', part, '?')}, mail_count = ? where id = ?`;
  await ask(tx, text, mailOf(before), ...values, mailOf(after), count, kept.id);
}

/** The expression for these lines of a row's mail, without the last line break. */
function linesSql(dialect: Dialect, { from, to }: MailRange): Expression {
  const end = 'least(?, mail_count)';
  return dialect === 'postgres'
    ? [`array_to_string((string_to_array(mail, ${NEWLINE}))[?:${end}], ${NEWLINE})`, from + 1, to]
    : [`substring_index(substring_index(mail, ${NEWLINE}, ${end}), ${NEWLINE}, ? - ${end})`, to, from, to];
}

/** The expression for a mail of these messages, which all exist, and its values. */
async function mailSql(tx: Connection, range: MailRange): Promise<Expression> {
  if (range.from >= range.to) return ["''"];
  if (tx.dialect === 'sqlite') return ['?', mailOf(await messages(tx, range))];
  const [lines, ...values] = linesSql(tx.dialect, range);
  return [concat(tx, lines, NEWLINE), ...values];
}

function concat({ dialect }: Connection, ...parts: string[]): string {
  return dialect === 'mysql' ? `concat(${parts.join(', ')})` : parts.join(' || ');
}
