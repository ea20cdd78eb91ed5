import { platform } from '#platform';
import { InvalidOptionError } from '../errors/errors.js';
import type { Channel } from '../platform/contract.js';

/**
 * A typed event channel on `node:diagnostics_channel`, so that any tool of the process can listen without the
 * package knowing it. A thrown error of a subscriber becomes an uncaught exception, as Node defines; it does
 * not reach the publisher.
 */
export interface EventChannel<T> {
  /** `quorate:<package>:<event>`. */
  readonly name: string;
  /** Whether anybody listens. Check it before you build a message: `if (sent.active) sent.publish({ ... })`. */
  readonly active: boolean;
  /** Hands `message` to the subscribers, synchronously. */
  publish(message: T): void;
  /** Listens until the returned function is called. */
  subscribe(listen: (message: T) => void): () => void;
}

const SEGMENT = /^[a-z][a-z0-9-]*$/;

/** The channels of this process. Shared by all copies of this package, also of different versions. */
const registry = ((globalThis as Record<symbol, unknown>)[Symbol.for('@quorate/runtime#channels')] ??= {
  names: new Set<string>(),
  onName: new Set<(name: string) => void>(),
}) as { readonly names: Set<string>; readonly onName: Set<(name: string) => void> };

/** The channel `quorate:<packageName>:<event>`. Channels of one name are one channel, across copies of a package. */
export function eventChannel<T>(packageName: string, event: string): EventChannel<T> {
  for (const [option, value] of [
    ['packageName', packageName],
    ['event', event],
  ] as const) {
    if (!SEGMENT.test(value))
      throw new InvalidOptionError(option, value, 'lower-case letters, digits and dashes');
  }
  const name = `quorate:${packageName}:${event}`;
  if (!registry.names.has(name)) {
    registry.names.add(name);
    for (const notify of registry.onName) notify(name);
  }
  return new DiagnosticsEventChannel<T>(name);
}

/**
 * Listens to every channel of every package in this process, also to those that are made later, until the returned function is
 * called. `listen` gets the channel's name, `quorate:<package>:<event>`, with each message.
 */
export function subscribeToAllEvents(listen: (name: string, message: unknown) => void): () => void {
  const stops: (() => void)[] = [];
  const follow = (name: string): void => {
    stops.push(
      new DiagnosticsEventChannel(name).subscribe((message) => {
        listen(name, message);
      }),
    );
  };
  for (const name of registry.names) follow(name);
  registry.onName.add(follow);
  return () => {
    registry.onName.delete(follow);
    for (const stop of stops.splice(0)) stop();
  };
}

class DiagnosticsEventChannel<T> implements EventChannel<T> {
  readonly name: string;
  readonly #channel: Channel;

  constructor(name: string) {
    this.name = name;
    this.#channel = platform.channel(name);
  }

  get active(): boolean {
    return this.#channel.hasSubscribers;
  }

  publish(message: T): void {
    this.#channel.publish(message);
  }

  subscribe(listen: (message: T) => void): () => void {
    const listener = (message: unknown): void => {
      listen(message as T);
    };
    platform.subscribe(this.name, listener);
    return () => {
      platform.unsubscribe(this.name, listener);
    };
  }
}
