// The parts of `@nats-io/jetstream` that the broker uses.

/** A message of `@nats-io/jetstream`. */
export interface JetStreamMessage {
  readonly seq: number;
  readonly data: Uint8Array;
  readonly info: { readonly deliverySequence: number; readonly redelivered?: boolean };
  ack(): void;
  nak(): void;
  working(): void;
}

/** The methods of `jetstream(connection)` of `@nats-io/jetstream` (3) that the broker calls. */
export interface JetStream {
  publish(
    subject: string,
    payload: Uint8Array | string,
    options?: { timeout?: number; expect?: { lastSubjectSequence: number } },
  ): Promise<unknown>;
  jetstreamManager(): Promise<JetStreamAdmin>;
  readonly consumers: {
    get(
      stream: string,
      consumer: string,
    ): Promise<{
      info(): Promise<{
        readonly num_ack_pending: number;
        readonly num_waiting?: number;
        readonly delivered: { readonly consumer_seq: number; readonly stream_seq?: number };
      }>;
      fetch(options: { max_messages: number; expires: number }): Promise<AsyncIterable<JetStreamMessage>>;
    }>;
  };
}

/** The methods of the manager of `@nats-io/jetstream` that the broker calls. */
export interface JetStreamAdmin {
  readonly streams: {
    names?(subject: string): AsyncIterable<string>;
    info(stream: string): Promise<unknown>;
    add(config: Readonly<Record<string, unknown>> & { name: string }): Promise<unknown>;
    update?(stream: string, config: object): Promise<unknown>;
    deleteMessage?(stream: string, seq: number, erase: boolean): Promise<unknown>;
    getMessage(
      stream: string,
      query: { last_by_subj: string },
    ): Promise<{ readonly seq: number; readonly data: Uint8Array } | null>;
  };
  readonly consumers: {
    add(stream: string, config: object): Promise<unknown>;
    update?(stream: string, consumer: string, config: object): Promise<unknown>;
    info?(stream: string, consumer: string): Promise<unknown>;
    delete?(stream: string, consumer: string): Promise<unknown>;
    list(stream: string): AsyncIterable<{ readonly config: { readonly filter_subject?: string } }>;
  };
}

/** A consumer of a stream, as the client sees it. */
export type JetStreamConsumer = Awaited<ReturnType<JetStream['consumers']['get']>>;

/** The shortest time for which the client fetches. */
export const FETCH_MS = 1_000;
/** JetStream's unit of time, in a millisecond. */
export const NANOSECONDS = 1e6;

/** Ends a fetch before its time. */
export function stopFetch(messages: AsyncIterable<JetStreamMessage>): void {
  (messages as { stop?(): void }).stop?.();
}
