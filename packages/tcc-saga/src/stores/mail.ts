import type { SagaOrder } from '../core/saga.js';
import { codec, MAX_JSON_BYTES } from '../values.js';

/** A message to a saga from outside. They are kept in its row, and so are its audit trail. */
export interface SagaMessage {
  /** By the clock of the sender. */
  readonly atMs: number;
  /** The sender's name, for the audit trail. */
  readonly by?: string;
  readonly signal?: { readonly name: string; readonly payload: unknown };
  readonly order?: SagaOrder;
}

/** A message as it is stored: the payload of a signal is JSON, with its notes beside it. */
export interface StoredMessage extends SagaMessage {
  readonly signal?: { readonly name: string; readonly payload: unknown; readonly types?: unknown };
}

/** Messages as stored: one line of JSON each. */
export function readMail(mail: string): StoredMessage[] {
  return mail
    .split('\n')
    .filter((line) => line !== '')
    .map((line) => JSON.parse(line) as StoredMessage);
}

/** A signal to store. One without a payload has null. */
export function storedSignal(name: string, payload: unknown): NonNullable<StoredMessage['signal']> {
  const { text, types } = codec.encode('payload', payload ?? null, MAX_JSON_BYTES);
  return { name, payload: JSON.parse(text), ...(types !== undefined && { types }) };
}

/** A message as it was sent, in a new copy. */
export function messageOf(stored: StoredMessage): SagaMessage {
  if (stored.signal === undefined) return stored;
  const { name, payload, types } = stored.signal;
  return { ...stored, signal: { name, payload: codec.decode(payload, types) } };
}

/** A short text by which a store finds the last of these messages in the mail; empty if there is none. */
export function markOfLast(mail: readonly StoredMessage[]): string {
  const last = mail.at(-1);
  return last === undefined ? '' : `"atMs":${JSON.stringify(last.atMs)}`;
}
