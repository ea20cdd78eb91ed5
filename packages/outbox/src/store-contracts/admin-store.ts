/** The reads and writes of the admin functions on a database that brings its own stores. All arguments are checked. */
import type { StoredRow } from './publish-store.js';
import type { PausedTopicStore } from './paused-topic-store.js';
import type { RemovalStore } from './removal-store.js';
import type {
  DeadMessage,
  FindMessagesOptions,
  FoundMessage,
  MessageCount,
  OutboxStatus,
  PublishedFilter,
  PublishedMessage,
} from './admin-types.js';

/** A choice of published messages, with its times in milliseconds. */
export interface PublishedChoice extends Omit<PublishedFilter, 'since' | 'until'> {
  readonly since: number | undefined;
  readonly until: number | undefined;
}

/** A published message as it was stored. */
export type KeptRow = Pick<StoredRow, 'id' | 'topic' | 'key' | 'payload' | 'headers' | 'priority' | 'kept'>;

/** The place in the dead letters after which a page begins. */
export type DeadPlace = Pick<DeadMessage, 'partition' | 'seq' | 'id'>;

/** See the functions of the same names. */
export interface AdminStore {
  readonly pausedTopics: PausedTopicStore;
  readonly removals: RemovalStore;
  /** See `eraseMessages`. Dead letters that block their key in one of the topics `blocked` stay. Returns the number. */
  erase(key: string, blocked: readonly string[]): Promise<number>;
  status(): Promise<OutboxStatus>;
  countMessages(withinMs: number | undefined): Promise<MessageCount[]>;
  /** Counts the messages of the topics that are neither scheduled nor dead. */
  countPending(topics: readonly string[]): Promise<number>;
  /** Counts the messages of the topics that have not failed, and whose keys are not blocked. It may stop at `most`. */
  countReady?(topics: readonly string[], most: number): Promise<number>;
  /** Whether a topic has messages that are neither scheduled nor dead. */
  hasPending?(topic: string): Promise<boolean>;
  findMessages(options: FindMessagesOptions & { readonly limit: number }): Promise<FoundMessage[]>;
  listDead(topic: string | undefined, after: DeadPlace, limit: number): Promise<DeadMessage[]>;
  redrive(ids: readonly string[]): Promise<number>;
  discardDead(ids: readonly string[]): Promise<number>;
  /** Ends the wait of messages for their next attempt, and returns their number. A dead message keeps its key blocked. */
  endBackoff(topic: string | undefined): Promise<number>;
  findPublished(choice: PublishedChoice, limit: number): Promise<PublishedMessage[]>;
  /** The messages that were kept before the first page, in their order. */
  publishedPages(choice: PublishedChoice, size: number): AsyncIterable<readonly KeptRow[]>;
}
