import { BrokerError } from '@quorate/brokers';
import { abortable, DeadlineError, deferred, describeError } from '@quorate/runtime';
import { addAdvice, coalesce, type Deadlines } from '@quorate/runtime/internal';

/** A message that a client of `mqtt` has received. */
export interface MqttMessage {
  readonly topic: string;
  readonly payload: string | Uint8Array;
  readonly messageId?: number | undefined;
}

/** The members of a client of `mqtt` (5) that the broker uses. */
export interface MqttBrokerClient {
  readonly stream: { write(bytes: Uint8Array): unknown; setNoDelay?(): unknown; destroy?(): unknown };
  handleMessage(message: MqttMessage, done: (error?: Error) => void): void;
  publishAsync(topic: string, payload: string, options: { qos: 1 }): Promise<unknown>;
  subscribeAsync(topics: string[], options: { qos: 1 }): Promise<unknown>;
  unsubscribeAsync(topic: string): Promise<unknown>;
  getLastMessageId(): number;
  endAsync(force: boolean): Promise<void>;
  on(event: string, listener: (...args: never[]) => void): unknown;
}

/** The reason code of a message that nobody has subscribed to (MQTT 5, section 3.4.2.1). */
const NO_MATCHING_SUBSCRIBERS = 16;
/** The most bytes of a PUBLISH without properties, besides its topic and payload. */
const PUBLISH_HEADER_BYTES = 10;
/** How long acknowledgements wait for that of an earlier message. */
const OVERTAKE_MS = 250;
/** One for all messages, because a stack trace is expensive. */
const ACKNOWLEDGED_LATER = /* @__PURE__ */ new Error('acknowledged later');

/** The reason codes for the limits of a server or an account (MQTT 5, section 2.4), with what to do. */
const LIMITS: Readonly<Record<number, string>> = {
  149: 'a packet is too large: send smaller messages, or raise the limit of the server',
  150: 'the message rate is too high: publish less, or raise the limit of the server or your plan',
  151: 'a quota is used up: let the groups catch up, or raise the limit of the server or your plan',
  159: 'the connection rate is too high: start fewer members at once, or raise the limit of the server or your plan',
};

/** Adds advice to an error of the client whose reason code is that of a limit. */
function explainLimit(error: unknown): unknown {
  // Mosquitto puts reason code 149 into a PUBACK, where the client does not accept it.
  if (describeError(error).includes('Invalid puback reason code'))
    return addAdvice(
      error,
      'Mosquitto answers so beyond its message_size_limit: send smaller messages, or raise it',
    );
  return addAdvice(error, LIMITS[(error as { code?: number } | undefined)?.code ?? 0]);
}

/** The part of a CONNACK that the broker reads. */
interface Connack {
  readonly sessionPresent?: boolean;
  readonly properties?: {
    readonly receiveMaximum?: number;
    readonly maximumPacketSize?: number;
    readonly sessionExpiryInterval?: number;
  };
}

/** A message that is not acknowledged yet. */
interface Received {
  readonly id: number;
  isDone: boolean;
  /** Whether later acknowledgements have stopped waiting for it. */
  isOvertaken: boolean;
}

/** A connection, from its beginning to its end: it never connects again. */
export class Line {
  readonly #lost = new AbortController();
  readonly #connected = deferred();
  /** Ids of messages that were confirmed, and that nobody has subscribed to. */
  readonly #unmatched = new Set<number>();
  /**
   * Messages that were received, in their order. Acknowledgements should have the same (MQTT 5, section 4.6), but then one
   * message that fails would use up the Receive Maximum and stop all keys. So they wait for it only briefly.
   */
  #received: Received[] = [];
  #overtaking: { cancel(): void } | undefined;
  readonly #listeners = new Map<string, (text: string) => void>();
  readonly #waiting: (() => void)[] = [];
  /** How many more messages the server takes before it has confirmed others: its Receive Maximum. */
  #quota = 65_535;
  /** The server ends a connection that sends a larger packet, and so fails all other messages too. */
  #maxPacketBytes = Number.POSITIVE_INFINITY;
  #closed: Promise<void> | undefined;
  readonly lost: AbortSignal = this.#lost.signal;
  readonly connected: Promise<void>;
  /** The server's answer to the connection. */
  connack: Connack = {};

  constructor(
    readonly client: MqttBrokerClient,
    readonly limit: { readonly deadlines: Deadlines; readonly timeoutMs: number },
    /** Whether messages wait for this client. None of those is acknowledged unless it was handled. */
    readonly hasSession: boolean,
    receive: ((message: MqttMessage, line: Line) => void) | undefined,
  ) {
    // Each packet is small and awaited, so Nagle's algorithm would only delay it.
    client.stream.setNoDelay?.();
    client.handleMessage = (message, done) => {
      const listener = this.#listeners.get(dotless(message.topic));
      if (listener !== undefined || !this.hasSession) {
        done();
        listener?.(Buffer.from(message.payload).toString());
        return;
      }
      if (message.messageId !== undefined) receive?.(message, this);
      // Without an error the client would acknowledge the message now, and with none it would wait with the next one.
      done(ACKNOWLEDGED_LATER);
    };
    client.on('connect', (connack: Connack) => {
      const { properties } = (this.connack = connack);
      this.#quota = properties?.receiveMaximum ?? this.#quota;
      this.#maxPacketBytes = properties?.maximumPacketSize ?? this.#maxPacketBytes;
      this.#connected.resolve();
    });
    client.on('packetreceive', (packet: { cmd: string; messageId?: number; reasonCode?: number }) => {
      if (packet.cmd === 'puback' && packet.reasonCode === NO_MATCHING_SUBSCRIBERS)
        this.#unmatched.add(packet.messageId ?? 0);
    });
    client.on('disconnect', ({ reasonCode = 0 }: { reasonCode?: number }) => {
      const limit = LIMITS[reasonCode];
      this.drop(
        `the server closed it with reason code ${reasonCode}${limit === undefined ? '' : ` (${limit})`}`,
      );
    });
    client.on('error', this.drop);
    client.on('close', () => {
      this.drop();
    });
    this.connected = this.#answer(this.#connected.promise);
  }

  /** Ends the connection without a goodbye. */
  readonly drop = (cause?: unknown): void => {
    const why = cause === undefined ? '' : `: ${describeError(explainLimit(cause))}`;
    this.#lost.abort(
      new BrokerError('BROKER_UNAVAILABLE', `the connection to the MQTT server ended${why}`, { cause }),
    );
    void this.close();
    this.client.stream.destroy?.();
  };

  /** Waits for an answer of the server, and drops the connection if none comes in time. */
  async #answer(answer: Promise<unknown>): Promise<void> {
    const { deadlines, timeoutMs } = this.limit;
    const timer = deadlines.setTimer(timeoutMs, () => {
      this.drop(new DeadlineError(timeoutMs, 'a request'));
    });
    try {
      await abortable(answer, this.lost);
    } catch (error) {
      throw explainLimit(error);
    } finally {
      timer.cancel();
    }
  }

  /** Resolves when the server has confirmed the message, with whether anybody has subscribed to it. */
  async publish(topic: string, payload: string): Promise<boolean> {
    const bytes = PUBLISH_HEADER_BYTES + topic.length + Buffer.byteLength(payload);
    if (bytes > this.#maxPacketBytes)
      throw new BrokerError(
        'BROKER_REFUSED',
        `the MQTT server takes packets of at most ${this.#maxPacketBytes} bytes, and this one has ${bytes}; raise its limit`,
      );
    if (this.#quota > 0) this.#quota--;
    else await new Promise<void>((resolve) => this.#waiting.push(resolve));
    try {
      this.lost.throwIfAborted();
      const confirmed = this.client.publishAsync(topic, payload, { qos: 1 });
      const id = this.client.getLastMessageId();
      await this.#answer(confirmed);
      return !this.#unmatched.delete(id);
    } finally {
      const next = this.#waiting.shift();
      if (next === undefined) this.#quota++;
      else next();
    }
  }

  /**
   * Resolves when Mosquitto with `autosave_on_changes` has saved what it has confirmed. A message that goes straight to a
   * subscriber is no change to it, but any UNSUBSCRIBE is. It saves after it has answered, and before it reads on.
   */
  async save(unusedTopic: string): Promise<void> {
    await this.#answer(this.client.unsubscribeAsync(unusedTopic));
    await this.publish(unusedTopic, '');
  }

  async subscribe(filters: string[]): Promise<void> {
    await this.#answer(this.client.subscribeAsync(filters, { qos: 1 }));
  }

  /** Subscribes to topics whose messages are acknowledged as they arrive. */
  async listen(topics: readonly string[], listener: (text: string) => void): Promise<void> {
    for (const topic of topics) this.#listeners.set(dotless(topic), listener);
    await this.subscribe([...topics]);
  }

  async ignore(topic: string): Promise<void> {
    this.#listeners.delete(dotless(topic));
    await this.#answer(this.client.unsubscribeAsync(topic));
  }

  /** Returns the function that acknowledges a message, as soon as its predecessors are acknowledged or overtaken. */
  readonly acknowledgement = ({ messageId: id = 0 }: MqttMessage): (() => Promise<void>) => {
    const message = { id, isDone: false, isOvertaken: false };
    this.#received.push(message);
    return () => {
      message.isDone = true;
      return this.#acknowledgeDone(undefined);
    };
  };

  /** Acknowledgements of one turn of the event loop share a write. */
  readonly #acknowledgeDone = coalesce<undefined, undefined>(() => {
    const open = this.#received.findIndex(({ isDone, isOvertaken }) => !isDone && !isOvertaken);
    const ahead = this.#received.splice(0, open === -1 ? this.#received.length : open);
    const done = ahead.filter(({ isDone }) => isDone);
    this.#overtakeSoon();
    this.#received = [...ahead.filter(({ isDone }) => !isDone), ...this.#received];
    this.#acknowledge(done);
    return Promise.resolve([]);
  });

  #acknowledge(messages: readonly Received[]): void {
    if (messages.length === 0 || this.#closed !== undefined || this.lost.aborted) return;
    const packets = Buffer.alloc(4 * messages.length);
    // PUBACK with two bytes that follow, and no reason code: success.
    messages.forEach(({ id }, at) => packets.writeUInt32BE(0x4002_0000 + id, 4 * at));
    this.client.stream.write(packets);
  }

  /** Lets the acknowledgements that wait now pass their predecessors, if those take long. */
  #overtakeSoon(): void {
    if (this.#overtaking !== undefined || this.#closed !== undefined) return;
    const last = this.#received.findLastIndex(({ isDone }) => isDone);
    if (last === -1) return;
    const slow = this.#received.slice(0, last);
    this.#overtaking = this.limit.deadlines.setTimer(OVERTAKE_MS, () => {
      this.#overtaking = undefined;
      for (const message of slow) message.isOvertaken = true;
      void this.#acknowledgeDone(undefined);
    });
  }

  close(): Promise<void> {
    this.#overtaking?.cancel();
    // Those that wait for a predecessor would come again.
    this.#acknowledge(this.#received.splice(0).filter(({ isDone }) => isDone));
    // The client may never report its own end when the connection is lost meanwhile.
    this.#closed ??= this.#answer(this.client.endAsync(this.lost.aborted)).catch(() => undefined);
    return this.#closed;
  }
}

/** RabbitMQ delivers each dot of a topic as a slash. */
function dotless(topic: string): string {
  return topic.replaceAll('.', '/');
}
