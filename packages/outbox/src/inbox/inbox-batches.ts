/** Lets a link to a broker mark whole batches in the inbox that it was given, with that inbox's consumer and `onGap`. */
import { InvalidOptionError } from '@quorate/runtime';
import type { InboxMessage } from '../messages/key-gaps.js';

/** A registered symbol, because the user hands the inbox to a link that may use another copy of this package. */
const BATCHES = Symbol.for('@quorate/outbox#batches');

/** `BatchInbox.transaction` on any kind of database. */
type BatchTransaction = <M extends InboxMessage>(
  db: unknown,
  messages: readonly M[],
  work: (tx: unknown, fresh: readonly M[]) => unknown,
  options: { readonly signal: AbortSignal },
) => Promise<unknown>;

/** Gives an inbox its transactions for batches. */
export function withBatches<I extends object>(
  inbox: I,
  transaction: (...args: never[]) => Promise<unknown>,
): I {
  return Object.assign(inbox, { [BATCHES]: transaction });
}

/** The transactions for batches of an inbox. */
export function batchesOf(inbox: object): BatchTransaction {
  const { [BATCHES]: transaction } = inbox as { readonly [BATCHES]?: BatchTransaction };
  if (transaction !== undefined) return transaction;
  throw new InvalidOptionError(
    'inbox',
    inbox,
    'made by createInbox or createSessionInbox, for `handleBatch`',
  );
}
