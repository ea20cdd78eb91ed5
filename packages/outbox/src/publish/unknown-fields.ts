import type { ErrorReporter } from '@quorate/runtime';
import { describeValue } from '@quorate/runtime/internal';
import type { OutgoingMessage, TopicMessage } from '../messages/message.js';

/** The fields of a message, with those of a delivered one, which may be published again as it is. */
const KNOWN: Record<keyof OutgoingMessage | keyof TopicMessage<string, unknown>, true> = {
  topic: true,
  key: true,
  payload: true,
  headers: true,
  priority: true,
  deliverAt: true,
  dedupeKey: true,
  id: true,
  payloadJson: true,
  createdAt: true,
  attempts: true,
  partition: true,
  seq: true,
};

/** Bounds the warnings, and the memory for them, where the names come from data. */
const MAX_WARNINGS = 20;

/** Returns a check that reports each unknown field of messages once. It throws nothing, because earlier releases took them. */
export function unknownFieldCheck(report: ErrorReporter): (message: OutgoingMessage) => void {
  const reported = new Set<string>();
  return (message) => {
    for (const name of Object.keys(message)) {
      if (Object.hasOwn(KNOWN, name) || reported.has(name) || reported.size >= MAX_WARNINGS) continue;
      if (Reflect.get(message, name) === undefined) continue;
      reported.add(name);
      report(
        'a message has topic, payload, key, headers, id, priority, dedupeKey and, for a delay, deliverAt',
        `publish ignores the unknown field ${describeValue(name)}`,
      );
    }
  };
}
