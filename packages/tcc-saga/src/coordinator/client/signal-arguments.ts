/** The last two arguments of `signal`. A payload may be of any type, so `signal(id, name, { tx })` compiles. */
import { isObject, reportIgnoredOption } from '@quorate/runtime/internal';

/** The payload and the options that the caller meant. A last argument with only a transaction and a `dedupeKey` is the options. */
export function signalArguments<Options extends { readonly tx?: unknown }>(
  payload: unknown,
  options: Options | undefined,
): readonly [payload: unknown, options: Options | undefined] {
  if (options?.tx !== undefined || !hasTransaction(payload)) return [payload, options];
  if (options === undefined && Object.keys(payload).every((key) => key === 'tx' || key === 'dedupeKey'))
    return [undefined, payload as Options];
  reportIgnoredOption(
    {},
    'tx in the payload of a signal',
    'the signal is sent even if that transaction rolls back; write signal(id, name, payload, { tx })',
  );
  return [payload, options];
}

/** Whether the field `tx` is an SQL transaction or a session of MongoDB. Data has no methods, so it never passes for one. */
function hasTransaction(payload: unknown): payload is object {
  const tx: unknown = isObject(payload) && Object.getOwnPropertyDescriptor(payload, 'tx')?.value;
  const has = (method: string): boolean => isObject(tx) && typeof Reflect.get(tx, method) === 'function';
  return (has('savepoint') && has('query')) || (has('inTransaction') && has('endSession'));
}
