/**
 * Gaps in the messages of a key, as a consumer notices them.
 *
 * A numbered message has the header `key-sequence: <series>:<number>`. A series is a random name for the messages of one
 * outbox, topic, key and priority, so two services that publish the same key do not confuse a consumer.
 */
import { functionOption, identifierOption } from '@quorate/runtime';
import { describeValue } from '@quorate/runtime/internal';

export const SEQUENCE_HEADER = 'key-sequence';

/** The fields of a received message that an inbox reads. */
export interface InboxMessage {
  readonly id: string;
  readonly topic: string;
  readonly key: string;
  readonly headers: Readonly<Record<string, string>>;
}

/** Messages of a key that did not take effect before a later one arrived. */
export interface KeyGap {
  readonly topic: string;
  readonly key: string;
  /** The number of the first missing message. A key's numbers begin at 1. */
  readonly expected: number;
  /** The number of the message that arrived instead. */
  readonly received: number;
}

/** The place of a message among those of its key. */
export interface KeySequence {
  readonly topic: string;
  readonly key: string;
  readonly series: string;
  readonly number: number;
}

/** The id of a message, and its place if it has a well-formed one. */
export function identify(message: string | InboxMessage): {
  readonly id: string;
  readonly sequence?: KeySequence;
} {
  if (typeof message !== 'object' || (message as unknown) === null)
    return { id: identifierOption('messageId', message) };
  const id = identifierOption('message.id', message.id);
  const header = (message as Partial<InboxMessage>).headers?.[SEQUENCE_HEADER] ?? '';
  const [, series, number] = /^([\w-]{1,64}):([1-9]\d{0,14})$/.exec(header) ?? [];
  if (series === undefined) return { id };
  return { id, sequence: { topic: message.topic, key: message.key, series, number: Number(number) } };
}

/** Makes the check of a message against the highest number of its series so far. */
export function gapCheck(
  onGap: (gap: KeyGap) => unknown = warnOfGap,
): (sequence: KeySequence, last: number) => Promise<void> {
  functionOption('onGap', onGap);
  return async ({ topic, key, number }, last) => {
    if (number > last + 1) await onGap({ topic, key, expected: last + 1, received: number });
  };
}

function warnOfGap({ topic, key, expected, received }: KeyGap): void {
  process.emitWarning(
    `messages ${expected} to ${received - 1} of ${describeValue(topic)} with key ${describeValue(key)} are missing; ` +
      'give the inbox an onGap to act on it',
    { code: 'KEY_GAP' },
  );
}
