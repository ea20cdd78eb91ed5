/**
 * A message broker, for authors of adapters: bytes on subjects, to everybody who has subscribed. Messages may be lost,
 * such as while the broker is unavailable, and may arrive twice.
 */
export interface Bus {
  /** The largest message that the broker accepts, in bytes. */
  readonly maxBytes: number;
  /**
   * Whether a node receives what it publishes on its own subjects. If so, the link checks at its start that messages pass,
   * and reports it when they no longer do.
   * @defaultValue false
   */
  readonly echoes?: boolean;
  /** Ends that report, where only the user's client can reconnect: the settings that make it do so. */
  readonly advice?: string;
  /** Heartbeats stay away. Replaces the connections that the adapter opened, or subscribes again on a client that it was given. */
  reconnect?(): void;
  /**
   * Why messages cannot pass, if the adapter knows: its client has given up, or a server refuses it. The link asks at each
   * heartbeat, shows the answer in its health and its errors, and reports it once.
   */
  problem?(): Error | undefined;
  /**
   * Subscribes to the subjects, which are this node's and then its cluster's, and again after each interruption. Resolves when messages published from now on arrive.
   * Rejects if the broker cannot be reached or refuses.
   */
  start(subjects: readonly string[], events: BusEvents): Promise<void>;
  /** Publishes a message, or loses it. Does not throw. The bytes belong to the bus. */
  publish(subject: string, message: Uint8Array): void;
  /** Ends the subscriptions, and closes what the adapter opened, but not a client that it was given. */
  close(): Promise<void>;
}

/** Callbacks of a {@link Bus}. */
export interface BusEvents {
  /** A message arrived on one of the subjects. The receiver owns the bytes. */
  message(bytes: Uint8Array): void;
  /** The connection to the broker was lost; or, without a broker, that to the subscriber of this subject. */
  down(subject?: string): void;
  /** It is back, and the subscriptions too. */
  up(): void;
  /** The broker has refused a login, a subscription or a message. If heartbeats then stay away, the link names this as the cause. */
  refused?(error: unknown): void;
}
