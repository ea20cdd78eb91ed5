/** A record as it is sent to Kafka. */
export interface KafkaRecord {
  readonly key: Buffer;
  readonly value: Buffer;
  readonly headers: Readonly<Record<string, string>>;
}

/** One partition of a topic. */
export interface KafkaPartition {
  readonly topic: string;
  readonly partition: number;
}

/** A position in a partition. A committed offset is that of the next record to read. */
export interface KafkaOffset extends KafkaPartition {
  readonly offset: bigint;
}

/** A record that was fetched. Other producers may leave out its key and its value. */
export interface FetchedRecord extends KafkaOffset {
  readonly key: Buffer | null | undefined;
  readonly value: Buffer | null | undefined;
  readonly headers: Iterable<readonly [name: unknown, value: unknown]>;
  /** Its time in Kafka, in milliseconds since the Unix epoch. */
  readonly timestamp?: number | bigint;
}

/** How far a group has come in a partition, and how far the server has deleted it. */
export interface KafkaPosition extends KafkaPartition {
  /** The offset that the group has committed; negative if it has none. */
  readonly committed: bigint;
  /** The oldest offset that the server still has. */
  readonly oldest: bigint;
  /** The offset of the next record that the server will store. Without it a group has no `lag`. */
  readonly next?: bigint;
}

/** A request to join a consumer group, and the callbacks of the member. */
export interface KafkaJoin {
  readonly group: string;
  readonly topics: readonly string[];
  readonly sessionTimeoutMs: number;
  readonly heartbeatMs: number;
  /** Receives all partitions of the member after each rebalance. A new or revoked one begins at its committed offset. */
  readonly assigned: (partitions: readonly KafkaPartition[]) => void;
  /** Resolves when the client may give up these partitions, or all: their handlers have ended, or are out of time. */
  readonly revoke?: (partitions?: readonly KafkaPartition[]) => Promise<void>;
  /**
   * Receives the offset at which the client goes on, after `receive` has got all records before it. `oldest` is the server's
   * oldest offset: the client must tell it at least when it has left a position that was out of range.
   */
  readonly moved?: (position: KafkaOffset, oldest?: bigint) => void;
  /**
   * Takes a record, and resolves when there is room for the next. If that takes long and `pause` is given, it pauses the
   * partition and resolves; `pause` returns the function that resumes it.
   */
  readonly receive: (record: FetchedRecord, pause?: () => () => void) => Promise<void>;
  /** Receives an error from which the client recovers by itself. */
  readonly failed?: (error: unknown) => void;
  /** Receives the error after which the client gave up. The member then leaves, and a new one joins. */
  readonly ended: (error: unknown) => void;
}

/** A member of a consumer group. It commits nothing by itself. */
export interface KafkaMember {
  readonly join: () => Promise<void>;
  readonly commit: (offsets: readonly KafkaOffset[]) => Promise<unknown>;
  /**
   * Asks the server for the group's offsets in these partitions, and perhaps in others. One that is missing is negative, and zero
   * may be. Without it a member notices neither a topic that was made again nor, before its first record, a silent server.
   */
  readonly committed?: (partitions: readonly KafkaPartition[]) => Promise<readonly KafkaOffset[]>;
  /**
   * Asks the server for its cluster's id and for those of these topics, and leaves out topics that have none. Without it a commit
   * that crosses the recreation of its topic makes the group skip records.
   */
  readonly topicIds?: (
    topics: readonly string[],
  ) => Promise<readonly { readonly cluster: string; readonly topic: string; readonly id: string }[]>;
  /** Goes back in a partition that was just assigned. For a client whose fetches can outlive a rebalance. */
  readonly seek?: (position: KafkaOffset) => void;
  /** Leaves the group and closes the connections, also after a join that failed. */
  readonly leave: () => Promise<void>;
}

export type TopicIds = Awaited<ReturnType<NonNullable<KafkaMember['topicIds']>>>;

/** The part that differs between Kafka clients. `kafkajsClient`, `confluentClient` and `platformaticClient` make one. */
export interface KafkaClient {
  /** Resolves when all in-sync replicas have the records, each in the partition of its key, in their order. */
  readonly send: (topic: string, records: readonly KafkaRecord[]) => Promise<unknown>;
  /** Counts the partitions of a topic, and lets the server create it. For a missing topic it resolves with 0, or says so. */
  readonly partitions?: (topic: string) => Promise<number>;
  /** Gives up the connections of `send`, which have fallen silent. The next call opens new ones. */
  readonly reconnect?: () => void;
  /** Whether the client treats a refused login like a server that does not answer. Errors then name both causes. */
  readonly hidesRefusedLogins?: boolean;
  readonly member: (request: KafkaJoin) => KafkaMember;
  /** Reads the positions of a group in the partitions of a topic. Without it nobody is notified of records lost to retention. */
  readonly positions?: (group: string, topic: string) => Promise<readonly KafkaPosition[]>;
  readonly close: () => Promise<void>;
}

/** A text that identifies a partition. */
export function partitionName({ topic, partition }: KafkaPartition): string {
  return `${topic}:${partition}`;
}

/** The longest time for which the server holds an empty fetch, as in Java's client. A close waits for it. */
export const FETCH_WAIT_MS = 500;
/** The value of `acks` that asks for all in-sync replicas. The clients' defaults differ. */
export const ALL_REPLICAS = -1;
/** The time after which a producer sees added partitions. Two clients would take five minutes. */
export const METADATA_AGE_MS = 5_000;

/** How long a rebalance waits for handlers. With one more session, it is below the ten minutes of Confluent's client. */
export const handoverMs = (sessionTimeoutMs: number): number => Math.min(5 * sessionTimeoutMs, 250_000);
/** The largest message, well below what a server and the clients take in one request. Its topic decides below that. */
export const MAX_BYTES = 2 ** 25;
