/** Identifies a message with a dedupe key. */
export interface DedupeName {
  /** Of its topic and its dedupe key. */
  readonly hash: string;
  readonly id: string;
  /** Differs between messages with the same id. Empty in the rows that earlier releases write. */
  readonly token: string;
}

/** The note on a message with a dedupe key. */
export interface DedupeRow extends DedupeName {
  /** Rises within a dedupe key in the order of publishing. */
  readonly seq: number;
  readonly state: number;
  /** Whether the message is known not to be scheduled for later. */
  readonly isDue: boolean;
  /** Whether it stands in for a message whose turn has come. */
  readonly isPinned: boolean;
}

/** The rows that change, by what they become. */
export type DedupeMarks = Readonly<Record<'fetched' | 'replaced' | 'pinned', readonly DedupeRow[]>>;

/** The notes on messages with dedupe keys; see `dedupe.ts`. */
export interface DedupeStore {
  /** The rows of these messages, and the rows of their dedupe keys that are not replaced. The earliest come first. */
  read(messages: readonly DedupeName[]): Promise<readonly DedupeRow[]>;
  /** Changes rows that `read` has returned. */
  mark(marks: DedupeMarks): Promise<void>;
  /** Deletes the rows of messages that have left the outbox. Absent where a row leaves with its message. */
  forget?(rows: readonly DedupeRow[]): Promise<void>;
}
