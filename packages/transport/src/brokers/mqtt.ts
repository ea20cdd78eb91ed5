/**
 * Links over MQTT.
 *
 * @packageDocumentation
 */
import { optionNames } from '@quorate/runtime';
import { processWide } from '@quorate/runtime/internal';
import { Socket } from 'node:net';
import { type Bus, type BusEvents, TransportError } from '@quorate/transport';

/** The methods of a client of `mqtt` (5) that the bus calls. */
export interface MqttClientLike {
  readonly connected: boolean;
  readonly reconnecting?: boolean;
  readonly stream?: unknown;
  publish(topic: string, message: Buffer, options: { qos: 0 }): unknown;
  subscribeAsync(topics: string[], options: { qos: 0 }): Promise<unknown>;
  unsubscribeAsync(topics: string[]): Promise<unknown>;
  on(event: string, listener: (...args: never[]) => void): unknown;
  off(event: string, listener: (...args: never[]) => void): unknown;
}

/** Options of {@link mqttBus}. */
export interface MqttBusOptions {
  /**
   * The largest message that the broker accepts, in bytes (`max_packet_size` of Mosquitto). A broker drops a larger one
   * silently.
   * @defaultValue 1_048_576
   */
  readonly maxBytes?: number;
}

/**
 * An MQTT broker as the medium of `createBrokerLink`, with quality of service 0. Turns Nagle's algorithm off on the client's
 * socket, because it holds some messages back for 40 ms. Do the same at the broker: `set_tcp_nodelay true` in Mosquitto.
 */
export function mqttBus(client: MqttClientLike, options: MqttBusOptions = {}): Bus {
  optionNames('mqttBus', options, { maxBytes: true });
  return new MqttBus(client, options.maxBytes ?? 2 ** 20);
}

/** The started buses of each client. They share the client's subscription to a topic, so the last one ends it. */
const busesOf = /* @__PURE__ */ processWide(
  'transport#busesOf',
  () => new WeakMap<MqttClientLike, Set<MqttBus>>(),
);

class MqttBus implements Bus {
  readonly echoes = true;
  readonly advice =
    'the broker drops forbidden messages silently, so check that this client may publish and subscribe. The client replaces ' +
    'a silent connection after its keepalive, so set it to a few seconds';
  readonly #listeners: [string, (...args: never[]) => void][] = [];
  #topics: string[] = [];
  #events: BusEvents | undefined;

  constructor(
    readonly client: MqttClientLike,
    readonly maxBytes: number,
  ) {}

  async start(subjects: readonly string[], events: BusEvents): Promise<void> {
    this.#topics = [...subjects];
    busesOf.set(this.client, (busesOf.get(this.client) ?? new Set<MqttBus>()).add(this));
    this.#listen('message', (topic: string, message: Buffer) => {
      // The client may have other subscriptions.
      if (subjects.includes(topic)) events.message(message);
    });
    await this.#subscribe();
    this.#listen('close', () => {
      events.down();
    });
    this.#events = events;
    this.#listen('connect', () => {
      this.reconnect();
    });
    this.#listen('error', this.#failed);
  }

  /** Subscribes again: the broker may have refused the last attempt. */
  reconnect(): void {
    if (this.client.connected) this.#subscribe().then(() => this.#events?.up(), this.#failed);
  }

  /** The broker's refusals have a reason code. Other errors mean that the connection is lost. */
  readonly #failed = (error: { readonly code?: unknown }): void => {
    if (typeof error.code === 'number') this.#events?.refused?.(error);
  };

  async #subscribe(): Promise<void> {
    await this.client.subscribeAsync(this.#topics, { qos: 0 });
    if (this.client.stream instanceof Socket) this.client.stream.setNoDelay(true);
  }

  #listen(event: string, listener: (...args: never[]) => void): void {
    this.#listeners.push([event, listener]);
    this.client.on(event, listener);
  }

  problem(): Error | undefined {
    if (this.client.connected || this.client.reconnecting !== false) return undefined;
    const message =
      'the MQTT client has stopped connecting, so the link cannot recover. Give it a reconnectPeriod above 0 and ' +
      'reconnectOnConnackError: true, and close the transport before its client';
    return new TransportError('BROKER_UNUSABLE', message, { definite: true });
  }

  publish(subject: string, message: Uint8Array): void {
    // Otherwise the client would keep it until the broker is back.
    if (!this.client.connected) return;
    this.client.publish(subject, Buffer.from(message.buffer, message.byteOffset, message.length), { qos: 0 });
  }

  async close(): Promise<void> {
    for (const [event, listener] of this.#listeners.splice(0)) this.client.off(event, listener);
    const others = busesOf.get(this.client) ?? new Set();
    others.delete(this);
    const unused = this.#topics.filter((topic) => ![...others].some((bus) => bus.#topics.includes(topic)));
    if (this.client.connected && unused.length > 0)
      await this.client.unsubscribeAsync(unused).catch(() => undefined);
  }
}
