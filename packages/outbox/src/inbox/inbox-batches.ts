/** Lets a link to a broker mark whole batches in the inbox that it was given, with that inbox's consumer and `onGap`. */
import { InvalidOptionError } from '@quorate/runtime';
import type { BatchInbox } from './batch-inbox.js';

/** Registered, because the inbox and the link may come from different bundles. */
const BATCHES = Symbol.for('@quorate/outbox#batches');

/** Gives an inbox its transactions for batches. On a database with stores of its own, they have that database's types. */
export function withBatches<I extends object>(
  inbox: I,
  transaction: (...args: never[]) => Promise<unknown>,
): I {
  return Object.assign(inbox, { [BATCHES]: transaction });
}

/** The transactions for batches of an inbox. */
export function batchesOf(inbox: object): BatchInbox['transaction'] {
  const { [BATCHES]: transaction } = inbox as { readonly [BATCHES]?: BatchInbox['transaction'] };
  if (transaction !== undefined) return transaction;
  throw new InvalidOptionError(
    'inbox',
    inbox,
    'made by createInbox or createSessionInbox, for `handleBatch`',
  );
}
