import type { ErrorReportOptions } from '@quorate/runtime';
import type { KeyGap } from '../messages/key-gaps.js';

/** Options of {@link createInbox}. */
export interface InboxOptions extends ErrorReportOptions {
  /**
   * Names the consumer: each takes every message once. Two services that share a database need two names. 1 to 255
   * bytes.
   */
  readonly consumer: string;
  /**
   * Called before the work when earlier messages of the key have not taken effect: the broker lost them, they are dead letters,
   * or the consumer joined later. Return to go on without them; throw to refuse the message. Needs
   * `createOutbox({ numbered: true })`, delivery in order, and the whole message passed to `once`.
   * @defaultValue reports `KEY_GAP` to `onError` and `logger`, or else as a warning of the process
   */
  readonly onGap?: (gap: KeyGap) => unknown;
  /**
   * The schema of the inbox's tables. Set it if you use transactions of an ORM, which do not know it.
   * @defaultValue that of the transaction's database
   */
  readonly schema?: string | undefined;
}
