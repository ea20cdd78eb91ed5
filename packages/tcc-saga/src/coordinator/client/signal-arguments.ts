/** The last two arguments of `signal`. A payload may be of any type, so `signal(id, name, { tx })` compiles. */
import { reportIgnoredOption } from '@quorate/runtime/internal';
import { hasTransaction } from '../../values.js';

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
