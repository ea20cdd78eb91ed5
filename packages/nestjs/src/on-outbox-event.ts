import { SetMetadata } from '@nestjs/common';
import { Reflector } from '@nestjs/core';
import type { TopicMessage, TopicOptions } from '@quorate/outbox';
import { identifierOption } from '@quorate/runtime';

/** The metadata of a method: the topics that it handles. */
export const TOPICS = 'quorate:outbox-topics';
/** The metadata of a method: the options that it gives, by topic. */
export const TOPIC_OPTIONS = 'quorate:outbox-topic-options';

/** The limits, retries and time limit of a topic. `Payload` is the type that the `key` of a limit gets. */
export type OnOutboxEventOptions<Topic extends string = string, Payload = unknown> = Omit<
  TopicOptions<Topic, Payload>,
  'handle'
>;

/**
 * Calls the method with each event of a topic that a transaction put into the outbox and committed. The event counts as
 * handled when the method returns or its promise resolves; after an error it is repeated, later and later.
 *
 * Events of one key arrive in the order of their commits, each at least once: let an inbox (`createInbox`) filter
 * duplicates where they would harm. All processes that share an outbox have to handle the same topics.
 *
 * Several methods may handle one topic, which needs the table of `inboxSchema`. When one of them fails, those that succeeded
 * are marked there and not called again for this event, also after a restart. A process that is killed before it has
 * written the marks lets them run again.
 *
 * `options` hold for the whole topic, so only one of its methods may give them.
 */
export function OnOutboxEvent<Topic extends string, Payload = unknown>(
  topic: Topic,
  options?: OnOutboxEventOptions<Topic, Payload>,
): <Method extends (message: TopicMessage<Topic, never>, signal: AbortSignal) => unknown>(
  target: object,
  name: string | symbol,
  descriptor: TypedPropertyDescriptor<Method>,
) => void {
  identifierOption('topic', topic);
  return (target, name, descriptor) => {
    const method = descriptor.value;
    if (method === undefined) return;
    const others = new Reflector().get<readonly string[] | undefined>(TOPICS, method) ?? [];
    SetMetadata(TOPICS, [...others, topic])(target, name, descriptor);
    if (options === undefined) return;
    const given = new Reflector().get<ReadonlyMap<string, unknown> | undefined>(TOPIC_OPTIONS, method);
    SetMetadata(TOPIC_OPTIONS, new Map(given).set(topic, options))(target, name, descriptor);
  };
}
