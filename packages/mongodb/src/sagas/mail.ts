// Reads and cuts the mail of a saga on the server, so that only the messages in question are sent.
import { linesOf, mailOf, type MailRange, NO_LIMIT, SHORT_MAIL_BYTES } from '@quorate/tcc-saga/internal';
import type { ClientSession, Document } from 'mongodb';
import { literal } from '../expressions.js';
import type { Access } from './access.js';
import { one } from './documents.js';

/** The mail as a claim brings it. */
export const SHORT_MAIL = {
  $cond: [
    { $or: [{ $eq: ['$shape', ''] }, { $lte: [{ $strLenBytes: '$mail' }, SHORT_MAIL_BYTES] }] },
    '$mail',
    '',
  ],
};

/** The expression for the messages from position `from` up to but not including `to`. */
export function mailBetween(from: number, to: number = NO_LIMIT): Document {
  const offsetOf = (at: number): Document => ({
    $sum: {
      $map: {
        input: { $slice: [{ $split: ['$mail', '\n'] }, { $min: [at, '$mailCount'] }] },
        in: { $add: [{ $strLenBytes: '$$this' }, 1] },
      },
    },
  });
  return {
    $let: {
      vars: { start: offsetOf(from) },
      in: { $substrBytes: ['$mail', '$$start', { $subtract: [offsetOf(to), '$$start'] }] },
    },
  };
}

/** `Store.messages`. */
export async function messages(
  access: Access,
  session: ClientSession | undefined,
  { id, from, to }: MailRange,
): Promise<string[]> {
  if (session === undefined) await access.catchUp();
  const projection = { mail: mailBetween(from, to) };
  const found = await access.run(session, (o) =>
    access.sagas.findOne({ ...one(id), mailCount: { $gt: from } }, { ...o, projection }),
  );
  return linesOf(found?.mail ?? '');
}

/** `Store.cutMail`. There is no `copyMail`, because a transaction cannot write one document from another. */
export async function cutMail(
  access: Access,
  session: ClientSession,
  { id, from, to }: MailRange,
  before: readonly string[],
  after: readonly string[],
): Promise<void> {
  await access.update(session, one(id), {
    mail: { $concat: [literal(mailOf(before)), mailBetween(from, to), literal(mailOf(after))] },
    mailCount: literal(before.length + to - from + after.length),
  });
}
