/** The mail of an instance as a store holds it: a line of text for each message. */

/** The messages of an instance from position `from` up to but not including `to`. */
export interface MailRange {
  readonly id: string;
  readonly from: number;
  readonly to: number;
}

/** A longer mail is not worth sending with each claim: a coordinator remembers most of it. */
export const SHORT_MAIL_BYTES = 4_096;

/** The lines of a mail, or of a part of it. */
export function linesOf(mail: string): string[] {
  return mail.split('\n').filter((line) => line !== '');
}

/** The mail of these lines. */
export function mailOf(lines: readonly string[]): string {
  return lines.map((line) => `${line}\n`).join('');
}

/** Puts new messages at their positions, with a blank for each of the `known` ones before them. */
export function afterBlanks(known: number, news: string): string {
  return '{}\n'.repeat(known) + news;
}
