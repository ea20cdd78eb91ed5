import { BrokerError } from '@quorate/brokers';
import { abortable, DeadlineError, describeError, onAbort } from '@quorate/runtime';
import { type Deadlines, hasAdvice } from '@quorate/runtime/internal';
import type { Alarms, Blocked } from './alarms.js';
import { explainLimit } from './limits.js';
import { unavailable } from '../driver/unavailable.js';

/** A message of `amqplib`. */
export interface AmqpMessage {
  readonly content: Buffer;
  readonly fields: { readonly routingKey: string; readonly redelivered?: boolean };
  readonly properties: {
    readonly messageId?: unknown;
    readonly timestamp?: unknown;
    readonly headers?: Readonly<Record<string, unknown>> | undefined;
  };
}

/** The methods of a channel of `amqplib` that the broker calls. */
export interface AmqpBrokerChannel {
  assertExchange(name: string, type: string, options: object): Promise<unknown>;
  assertQueue(name: string, options: object): Promise<unknown>;
  bindQueue(queue: string, exchange: string, key: string, args?: object): Promise<unknown>;
  bindExchange(destination: string, source: string, key: string): Promise<unknown>;
  unbindQueue?(queue: string, exchange: string, key: string, args?: object): Promise<unknown>;
  checkExchange?(name: string): Promise<unknown>;
  checkQueue?(name: string): Promise<{ readonly messageCount: number; readonly consumerCount: number }>;
  prefetch(count: number): Promise<unknown>;
  consume(
    queue: string,
    receive: (message: AmqpMessage | null) => void,
    options?: object,
  ): Promise<{ readonly consumerTag: string }>;
  get?(queue: string): Promise<AmqpMessage | false>;
  cancel(consumerTag: string): Promise<unknown>;
  ack(message: AmqpMessage): void;
  nack?(message: AmqpMessage): void;
  close(): Promise<void>;
  on(event: string, listener: (message: AmqpMessage) => void): unknown;
}

/** A confirm channel of `amqplib`. */
export interface AmqpConfirmChannel extends AmqpBrokerChannel {
  publish(
    exchange: string,
    key: string,
    content: Buffer,
    options: object,
    confirmed: (error: unknown) => void,
  ): boolean;
}

/** The methods of a connection of `amqplib` (0.10, 1 or 2) that the broker calls. */
export interface AmqpBrokerConnection {
  createConfirmChannel(): Promise<AmqpConfirmChannel>;
  close(): Promise<void>;
  on(event: string, listener: () => void): unknown;
}

/** An open channel with a connection of its own. */
export interface Line {
  readonly channel: AmqpConfirmChannel;
  /** Aborts when the connection or the channel has ended. */
  readonly lost: AbortSignal;
  /** Waits for an answer of the server, and drops the connection if none comes in time. */
  readonly answer: <T>(answer: Promise<T>) => Promise<T>;
  readonly close: () => Promise<void>;
}

/** A reply code of AMQP. */
const ACCESS_REFUSED = 403;
/** The reply code for a queue or an exchange that does not exist. */
export const NOT_FOUND = 404;

/** Opens a connection with a channel. */
export async function openLine(
  connect: () => Promise<AmqpBrokerConnection>,
  deadlines: Deadlines,
  timeoutMs: number,
  alarms: Alarms,
): Promise<Line> {
  const ended = new AbortController();
  /** Aborts when the connection is dropped, as after a deadline. */
  const silent = new AbortController();
  const end = (cause?: unknown): void => {
    const message = 'the connection to RabbitMQ was lost';
    ended.abort(
      cause === undefined ? new BrokerError('BROKER_UNAVAILABLE', message) : unavailable(message, cause),
    );
  };
  const drop = (cause: Error): void => {
    end(cause);
    silent.abort(unavailable('RabbitMQ does not answer', cause));
  };
  const blocked: Blocked = {
    drop() {
      drop(new BrokerError('BROKER_CLOSED', 'the broker was closed during an alarm of the server'));
    },
  };
  /** A server that is short of memory or disk says so, and then reads nothing. Another connection would fare no better. */
  let isBlocked = false;
  let alarmsEnded = 0;
  const answer = async <T>(waiting: Promise<T>): Promise<T> => {
    let alarmsBefore = alarmsEnded;
    const expire = (): void => {
      if (isBlocked) return;
      if (alarmsEnded > alarmsBefore) {
        // The server may only just have begun to read again, so its time starts over.
        alarmsBefore = alarmsEnded;
        timer = deadlines.setTimer(timeoutMs, expire);
        return;
      }
      drop(new DeadlineError(timeoutMs, 'a request'));
    };
    let timer = deadlines.setTimer(timeoutMs, expire);
    return await abortable(waiting, silent.signal).finally(() => {
      timer.cancel();
    });
  };
  let disconnected: Promise<void> | undefined;
  const open = async (): Promise<AmqpConfirmChannel> => {
    const connection = await connect();
    let socket = socketOf(connection);
    connection.on('error', () => undefined); // `close` follows
    const unblock = (): void => {
      isBlocked = false;
      alarms.releases(blocked);
    };
    connection.on('close', end);
    connection.on('blocked', (reason?: unknown) => {
      isBlocked = true;
      alarms.blocks(blocked, String(reason));
    });
    connection.on('unblocked', () => {
      unblock();
      alarmsEnded++;
    });
    // With the option `recovery`, amqplib tells of a lost connection with `disconnect`.
    for (const event of ['close', 'disconnect']) connection.on(event, unblock);
    // RabbitMQ can end a channel and leave its connection open.
    onAbort(ended.signal, () => {
      disconnected = answer(Promise.resolve().then(() => connection.close())).catch(() => undefined);
    });
    onAbort(silent.signal, () => {
      // amqplib has no public way to drop a connection. An error of its socket fails its calls and stops its heartbeats.
      socket?.destroy(new Error('RabbitMQ does not answer'));
      unblock();
    });
    const channel = await connection.createConfirmChannel();
    // With the option `recovery`, only a channel leads to the socket.
    socket ??= socketOf(channel);
    // Most frames are small and awaited, so Nagle's algorithm would only delay them.
    socket?.setNoDelay?.();
    channel.on('error', end);
    channel.on('close', end);
    return channel;
  };
  try {
    const channel = await answer(open());
    const close = async (): Promise<void> => {
      // The channel first: RabbitMQ forgets what was sent on a connection that closes without it.
      await answer(Promise.resolve().then(() => channel.close())).catch(() => undefined);
      end();
      await disconnected;
    };
    return { channel, lost: ended.signal, answer, close };
  } catch (error) {
    // If the server has closed the connection, only that event has its reason.
    const reason = explainLimit((ended.signal.reason as Error | undefined)?.cause);
    end(error);
    throw unavailable('RabbitMQ cannot be used', hasAdvice(reason) ? reason : explainLimit(error));
  }
}

interface Socket {
  destroy(error: Error): void;
  setNoDelay?(): unknown;
}

function socketOf(model: object): Socket | undefined {
  return (model as { connection?: { stream?: Socket } }).connection?.stream;
}

/** The reply code of AMQP in an error of the client. */
export const replyCodeOf = (error: unknown): unknown => (error as { code?: unknown } | undefined)?.code;

/** Tells a permission that is missing from a request whose outcome is unknown. */
export function failureOf(cause: unknown, what = 'RabbitMQ cannot be used'): BrokerError {
  if (replyCodeOf(cause) !== ACCESS_REFUSED) return unavailable(what, explainLimit(cause));
  return new BrokerError(
    'BROKER_REFUSED',
    'RabbitMQ denies access; the user needs the permissions configure, write and read on the exchange and on the queues of ' +
      `the group and of its dead letters: ${describeError(cause)}`,
    { cause },
  );
}
