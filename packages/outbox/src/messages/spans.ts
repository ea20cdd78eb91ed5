import type { SpanOptions } from '@quorate/runtime';

interface Traced {
  readonly id: string;
  readonly topic: string;
  readonly headers: Readonly<Record<string, string>>;
}

/** The span of publishing messages in a transaction. */
export function sendSpan(topics: readonly unknown[]): SpanOptions {
  const [first] = topics;
  const one = typeof first === 'string' && topics.every((topic) => topic === first) ? first : undefined;
  const { name, attributes } = messageSpan('send', one);
  return {
    name,
    kind: 'producer',
    attributes:
      topics.length === 1 ? attributes : { ...attributes, 'messaging.batch.message_count': topics.length },
  };
}

/** The span of handling one message, by a relay or by a member of `group`. */
export function processSpan(message: Traced, group?: string): SpanOptions {
  const { name, attributes } = messageSpan('process', message.topic);
  return {
    name,
    kind: 'consumer',
    attributes: {
      ...attributes,
      'messaging.message.id': message.id,
      ...(group !== undefined && { 'messaging.consumer.group.name': group }),
    },
    causes: [message.headers],
  };
}

/** The span of handling a batch of one topic. It links to the trace of each message. */
export function batchSpan(messages: readonly Traced[]): SpanOptions {
  const [first] = messages;
  if (first !== undefined && messages.length === 1) return processSpan(first);
  const { name, attributes } = messageSpan('process', first?.topic);
  return {
    name,
    kind: 'consumer',
    attributes: { ...attributes, 'messaging.batch.message_count': messages.length },
    causes: messages.map(({ headers }) => headers),
  };
}

/** Names and attributes by OpenTelemetry's conventions for messaging. */
function messageSpan(
  operation: 'send' | 'process',
  topic: string | undefined,
): { readonly name: string; readonly attributes: Readonly<Record<string, string>> } {
  return {
    name: topic === undefined ? operation : `${operation} ${topic}`,
    attributes: {
      'messaging.system': 'quorate',
      'messaging.operation.name': operation,
      'messaging.operation.type': operation,
      ...(topic !== undefined && { 'messaging.destination.name': topic }),
    },
  };
}
