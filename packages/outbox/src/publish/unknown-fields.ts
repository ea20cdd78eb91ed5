import type { ErrorReporter, Runtime } from '@quorate/runtime';
import { describeValue } from '@quorate/runtime/internal';
import { OutboxError } from '../errors.js';
import type { OutgoingMessage, TopicMessage } from '../messages/message.js';

/** The fields of a message, with those of a delivered one, which may be published again as it is. */
const KNOWN: Record<keyof OutgoingMessage | keyof TopicMessage<string, unknown>, true> = {
  topic: true,
  key: true,
  payload: true,
  headers: true,
  priority: true,
  deliverAt: true,
  delayMs: true,
  dedupeKey: true,
  maxDelayMs: true,
  onceForMs: true,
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
        'a message has topic, payload, key, headers, id, priority, dedupeKey and, for a delay, deliverAt or delayMs',
        `publish ignores the unknown field ${describeValue(name)}`,
      );
    }
  };
}

/** Seconds since the epoch and durations lie below this number, and milliseconds since 1973 above it. */
const FIRST_TIME = 1e11;

/** Returns a check that reports the first message whose delay is not what its fields say. Earlier releases took those too. */
export function delayCheck(runtime: Runtime, report: ErrorReporter): (message: OutgoingMessage) => void {
  const reported = new Set<string>();
  const reportOnce = (field: string, advice: string): void => {
    if (!reported.has(field))
      report(new OutboxError('OPTION_IGNORED', `${field} has no effect: ${advice}`), 'checking a message');
    reported.add(field);
  };
  return ({ deliverAt, delayMs }) => {
    if (deliverAt === undefined) return;
    if (delayMs !== undefined) reportOnce('delayMs', 'the message has deliverAt too; give only one of them');
    const ms = Number(deliverAt);
    // The clock of a simulation may begin at 0.
    if (ms > 0 && ms < FIRST_TIME && runtime.now() >= FIRST_TIME)
      reportOnce(
        'deliverAt',
        `${ms} is ${new Date(ms).toISOString()}, so the message is due at once; deliverAt must be milliseconds since the Unix epoch, and a duration is delayMs`,
      );
  };
}
