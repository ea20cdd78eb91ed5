import { type ParsedPayload, parsePayload, readPayload } from '@quorate/outbox/internal';
import { describeError } from '@quorate/runtime';
import type { BrokerRecord, Delivery } from '../contract.js';
import { UnusableMessageError } from '../errors.js';
import type { SubscribeSettings } from './subscribe-options.js';

/** The message as the handler gets it. Throws {@link UnusableMessageError}. */
export async function readMessage(
  { record, decode }: Delivery,
  attempt: number,
  schemas: SubscribeSettings['schemas'],
): Promise<object> {
  const { id, topic, key, headers, createdAt } = record;
  const { payload, payloadJson }: ParsedPayload =
    decode === undefined ? parsed(record) : { payload: await decode() };
  if (id === '') throw new UnusableMessageError('MALFORMED_MESSAGE', 'the message has no id');
  const schema = Object.hasOwn(schemas, topic) ? schemas[topic] : undefined;
  const checked = schema && (await readPayload(schema, payload));
  if (checked?.problem !== undefined)
    throw new UnusableMessageError(
      'SCHEMA_VIOLATION',
      `the payload does not fit its schema: ${checked.problem}`,
    );
  const message = {
    id,
    topic,
    key,
    headers,
    createdAt,
    payload: checked === undefined ? payload : checked.value,
    attempts: attempt - 1,
  };
  return payloadJson === undefined ? message : { ...message, payloadJson };
}

function parsed({ payload }: BrokerRecord): ParsedPayload {
  try {
    return parsePayload(payload);
  } catch (cause) {
    throw new UnusableMessageError('MALFORMED_MESSAGE', `the payload is not JSON: ${describeError(cause)}`, {
      cause,
    });
  }
}
