import { type ParsedPayload, parsePayload, readPayload } from '@quorate/outbox/internal';
import { describeError } from '@quorate/runtime';
import type { BrokerRecord, Delivery } from '../contract.js';
import { UnusableMessageError } from '../errors.js';
import type { SubscribeSettings } from './subscribe-options.js';

/** For each message that a handler got, the function that reads it anew. */
const readers = new WeakMap<object, () => Promise<ParsedPayload>>();

/** The message as the handler gets it. Throws {@link UnusableMessageError}. */
export async function readMessage(
  delivery: Delivery,
  attempt: number,
  schemas: SubscribeSettings['schemas'],
): Promise<ParsedPayload> {
  const { record, decode } = delivery;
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
  const whole = payloadJson === undefined ? message : { ...message, payloadJson };
  readers.set(whole, () => readMessage(delivery, attempt, schemas));
  return whole;
}

/** Undoes what a handler has done to the payload of a message, before the same attempt gives it to a handler again. */
export async function readAgain(message: object): Promise<void> {
  const fresh = await readers.get(message)?.();
  if (fresh !== undefined) Object.assign(message, { payload: fresh.payload });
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
