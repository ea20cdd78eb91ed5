/** The option `events` as the relay gets it. */
import type { TopicHandlers } from '@quorate/outbox';
import { InvalidOptionError } from '@quorate/runtime';

/** The handlers, each of which also calls `onHandled` when it has succeeded. */
export function observed<Events extends object>(
  events: unknown,
  onHandled: () => unknown,
): TopicHandlers<Events> {
  if (typeof events !== 'object' || events === null || Array.isArray(events))
    throw new InvalidOptionError('events', events, 'an object with a handler for each topic');
  const observe = (option: string, handle: unknown, owner: object): unknown => {
    if (typeof handle !== 'function') throw new InvalidOptionError(option, handle, 'a function');
    return async (...args: unknown[]): Promise<unknown> => {
      const result: unknown = await Reflect.apply(handle, owner, args);
      onHandled();
      return result;
    };
  };
  const entries = Object.entries(events).map(([topic, given]: [string, unknown]) => [
    topic,
    typeof given === 'object' && given !== null
      ? { ...given, handle: observe(`events.${topic}.handle`, Reflect.get(given, 'handle'), given) }
      : observe(`events.${topic}`, given, events),
  ]);
  return Object.fromEntries(entries) as TopicHandlers<Events>;
}

/** Makes a relay. An error names the option of a topic as the caller wrote it: `events.mail.concurrency`. */
export function namingEvents<Relay>(create: () => Relay): Relay {
  try {
    return create();
  } catch (error) {
    if (!(error instanceof InvalidOptionError)) throw error;
    const [, topic, rest = ''] = /^publish\[("(?:[^"\\]|\\.)*")\](.*)$/s.exec(error.option) ?? [];
    const expected = / must be (.*?), got /s.exec(error.message)?.[1];
    if (topic === undefined || expected === undefined) throw error;
    throw new InvalidOptionError(`events.${JSON.parse(topic) as string}${rest}`, error.value, expected);
  }
}
