/** Objects with a handler for each topic, as the parts above the relay take them apart and wrap them. */
import { functionOption, InvalidOptionError } from '@quorate/runtime';
import type { PayloadSchemas } from '../../messages/payload-schema.js';
import { hasStores } from '../../store-contracts/event-stores.js';
import { withPayloadSchema } from './parsed-handler.js';
import type { TopicHandlers, TopicOptions } from './topic-options.js';

/** Each topic with its handler in the form `{ handle, … }`. Throws `InvalidOptionError`, which names `option`. */
export function handlerEntries<Options extends { readonly handle: (...args: never[]) => unknown }>(
  option: string,
  handlers: unknown,
): [topic: string, options: Options][] {
  if (typeof handlers !== 'object' || handlers === null || Array.isArray(handlers))
    throw new InvalidOptionError(option, handlers, 'an object with a handler for each topic');
  return Object.entries(handlers as Record<string, Options | Options['handle'] | null>).map(
    ([topic, given]) => [
      topic,
      typeof given === 'object' && given !== null
        ? { ...given, handle: functionOption(`${option}.${topic}.handle`, given.handle).bind(given) }
        : ({ handle: functionOption(`${option}.${topic}`, given)?.bind(handlers) } as Options),
    ],
  );
}

/** The handlers, each of which gets what its topic's schema makes of the payload. On SQL that stays JSON, as its type says. */
export function checkedHandlers<T extends object>(
  handlers: TopicHandlers<T>,
  schemas: PayloadSchemas<T> | undefined,
  db: unknown,
): TopicHandlers<T> {
  if (schemas === undefined) return handlers;
  const byTopic = new Map(Object.entries(schemas as PayloadSchemas));
  const entries = handlerEntries<TopicOptions>('publish', handlers).map(([topic, options]) => {
    const schema = byTopic.get(topic);
    if (schema === undefined) return [topic, options];
    const handle = withPayloadSchema(schema, (message, signal) => {
      // The message is a copy that was made for this call.
      if (!hasStores(db))
        Object.assign(message, { payload: JSON.parse(JSON.stringify(message.payload ?? null)) as unknown });
      return options.handle(message, signal);
    });
    return [topic, { ...options, handle }];
  });
  return Object.fromEntries(entries) as TopicHandlers<T>;
}
