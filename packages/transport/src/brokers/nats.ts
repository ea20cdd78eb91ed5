/**
 * Links over NATS.
 *
 * @packageDocumentation
 */
import { type Bus, type BusEvents, TransportError } from '@quorate/transport';

/** The methods of a connection of `@nats-io/transport-node` (3) or `nats` (2) that the bus calls. */
export interface NatsClient {
  readonly info?: { readonly max_payload: number } | undefined;
  publish(subject: string, message: Uint8Array): void;
  subscribe(
    subject: string,
    options: { callback: (error: Error | null, message: { readonly data: Uint8Array }) => void },
  ): { unsubscribe(): void };
  flush(): Promise<void>;
  status(): AsyncIterable<{ readonly type: string; readonly error?: unknown; readonly data?: unknown }>;
  isClosed(): boolean;
}

/** NATS as the medium of `createBrokerLink`, over a connection that is open. */
export function natsBus(connection: NatsClient): Bus {
  return new NatsBus(connection);
}

class NatsBus implements Bus {
  readonly echoes = true;
  readonly advice =
    'the client replaces a silent connection after three times its pingInterval, so set that to a few seconds';
  readonly maxBytes: number;
  #subscriptions: { unsubscribe(): void }[] = [];
  #subscribe: (() => void) | undefined;
  #open = false;

  constructor(readonly connection: NatsClient) {
    this.maxBytes = connection.info?.max_payload ?? 2 ** 20;
  }

  async start(subjects: readonly string[], events: BusEvents): Promise<void> {
    const callback = (error: Error | null, message: { readonly data: Uint8Array }): void => {
      if (error === null) events.message(message.data);
    };
    this.#subscribe = () => {
      this.#subscriptions = subjects.map((subject) => this.connection.subscribe(subject, { callback }));
    };
    this.#subscribe();
    await this.connection.flush();
    this.#open = true;
    void this.#watch(events);
  }

  /** The client subscribes again by itself. */
  async #watch(events: BusEvents): Promise<void> {
    for await (const { type, error, data } of this.connection.status()) {
      if (!this.#open) return;
      if (type === 'disconnect') events.down();
      if (type === 'reconnect') events.up();
      // Version 2 of the client has only a code, in `data`.
      if (type === 'error') events.refused?.(error ?? data);
    }
  }

  /** The client ends a subscription that the server refuses, and does not ask again when the right is back. */
  reconnect(): void {
    try {
      for (const subscription of this.#subscriptions) subscription.unsubscribe();
      this.#subscribe?.();
    } catch {
      // The connection is closed or draining.
    }
  }

  problem(): Error | undefined {
    if (!this.connection.isClosed()) return undefined;
    const message =
      'the NATS connection is closed for good, so the link cannot recover. Connect with maxReconnectAttempts: -1 and ' +
      'ignoreAuthErrorAbort: true, and close the transport before its connection';
    return new TransportError('BROKER_UNUSABLE', message, { definite: true });
  }

  publish(subject: string, message: Uint8Array): void {
    try {
      this.connection.publish(subject, message);
    } catch {
      // The connection is closed or draining, or has moved to a server with a lower `max_payload`.
    }
  }

  async close(): Promise<void> {
    this.#open = false;
    if (this.connection.isClosed()) return;
    for (const subscription of this.#subscriptions) subscription.unsubscribe();
    // The last messages, such as the goodbye, leave before the user closes the connection.
    await this.connection.flush().catch(() => undefined);
  }
}
