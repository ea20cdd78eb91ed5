import { functionOption } from '@quorate/runtime';
import { historyOf, setHistory } from '../../database/history.js';
import { BatchItemError } from '../../errors.js';
import type { TopicMessage } from '../../messages/message.js';
import { type PayloadSchema, payloadSchemaOption, readPayload } from '../../messages/payload-schema.js';
import { NonRetryableError } from '../../retry-errors.js';

/**
 * Makes a handler whose payload is what a schema makes of the JSON, such as a `Date` for `z.date()`. A message that does not fit
 * becomes a dead letter at once.
 */
export function withPayloadSchema<Payload, K extends string = string>(
  schema: PayloadSchema<Payload>,
  handle: (message: TopicMessage<K, Payload>, signal: AbortSignal) => unknown,
): (message: TopicMessage<K, unknown>, signal: AbortSignal) => Promise<unknown> {
  payloadSchemaOption('schema', schema);
  functionOption('handle', handle);
  return async (message, signal) => handle(await parsedMessage(schema, message), signal);
}

/** The messages of a batch, each with what the schema makes of its payload. The error names the first that does not fit. */
export async function parsedBatch<Payload>(
  schema: PayloadSchema<Payload>,
  messages: readonly TopicMessage<string, unknown>[],
): Promise<TopicMessage<string, Payload>[]> {
  const parsed: TopicMessage<string, Payload>[] = [];
  for (const message of messages)
    try {
      parsed.push(await parsedMessage(schema, message));
    } catch (error) {
      throw new BatchItemError(message, error);
    }
  return parsed;
}

async function parsedMessage<Payload, K extends string>(
  schema: PayloadSchema<Payload>,
  message: TopicMessage<K, unknown>,
): Promise<TopicMessage<K, Payload>> {
  const checked = await readPayload(schema, message.payload);
  if (checked.problem !== undefined)
    throw new NonRetryableError(`the payload does not fit its schema: ${checked.problem}`);
  const parsed = { ...message, payload: checked.value as Payload };
  // An inbox needs to know from which server the message was read.
  setHistory(parsed, historyOf(message));
  return parsed;
}
