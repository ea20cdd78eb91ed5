/** The tokens of pages, watches and causal contexts. Each names its kind, its subject and its history. */
import { hash } from 'node:crypto';
import { describeValue } from '@quorate/runtime/internal';
import { ByteReader, ByteWriter, MalformedBytesError } from '@quorate/runtime/bytes';
import { ReplicationError } from '../errors.js';

const VERSION = 1;
const DIGEST_BYTES = 6;
const KINDS = {
  page: { is: 'the `next` of a scan', other: 'a scan with another prefix, from or before' },
  after: { is: 'the token of an event of a watch', other: 'a watch with another prefix' },
  context: { is: 'the context of a read', other: 'another key' },
};

type Kind = keyof typeof KINDS;

/** A place in a history. The meaning of `seq` and `text` depends on the kind of token and on the mode. */
export interface Place {
  /** Empty if the history had no name yet. */
  readonly history: string;
  readonly seq: number;
  readonly text: string;
}

const digestOf = (content: string | Uint8Array): Buffer =>
  hash('sha256', content, 'buffer').subarray(0, DIGEST_BYTES);

/** A token that is only good for the same `subject`, such as a key or a range. */
export function formatPlace(kind: Kind, subject: string, { history, seq, text }: Place): string {
  const to = new ByteWriter().u8(VERSION).string(kind.charAt(0)).raw(digestOf(subject));
  const content = to.string(history).varint(seq).string(text).finish();
  return Buffer.concat([content, digestOf(content)]).toString('base64url');
}

/** Reads what {@link formatPlace} wrote. Throws `INVALID_TOKEN`. */
export function parsePlace(kind: Kind, subject: string, token: unknown): Place {
  const invalid = (why: string): ReplicationError =>
    new ReplicationError('INVALID_TOKEN', `\`${kind}\` is ${describeValue(token)}, which ${why}`);
  const bytes = Buffer.from(typeof token === 'string' ? token : '', 'base64url');
  const content = bytes.subarray(0, -DIGEST_BYTES);
  try {
    const from = new ByteReader(content);
    const isIntact = digestOf(content).equals(bytes.subarray(-DIGEST_BYTES));
    if (isIntact && from.u8() === VERSION && from.string() === kind.charAt(0)) {
      if (!digestOf(subject).equals(from.raw(DIGEST_BYTES))) throw invalid(`belongs to ${KINDS[kind].other}`);
      return { history: from.string(), seq: from.varint(), text: from.string() };
    }
  } catch (error) {
    if (!(error instanceof MalformedBytesError)) throw error;
  }
  throw invalid(`is not ${KINDS[kind].is}`);
}

/** Whether a place is of a history with one of these names. Until both sides have a name, nothing tells them apart. */
export function isOfHistory({ history }: Place, names: readonly string[]): boolean {
  return history === '' || names.length === 0 || names.includes(history);
}
