/** The labels of a saga. They are in its record, and in SQL also in the table `saga_instance_label`, which is their index. */
import { identifierOption, InvalidOptionError } from '@quorate/runtime';
import { isPromise } from '@quorate/runtime/internal';
import type { Dialect, SqlConnection, SqlDatabase } from '@quorate/sql';
import { ours, unprepared, withSchema } from '@quorate/sql/internal';
import { isObject } from '../../values.js';
import { ask } from './housekeeping.js';
import { type BeginRow, labelTexts } from '../store.js';

const MAX_LABELS = 8;
const NAME = /^[A-Za-z][\w.-]{0,63}$/;

/** Checks the option `labels`. Returns a copy, or undefined if there are none. */
export function labelsOption(given: unknown): Record<string, string> | undefined {
  if (given === undefined) return undefined;
  const isPlain = isObject(given) && !(Symbol.iterator in given) && !isPromise(given);
  if (!isPlain || Object.keys(given).length > MAX_LABELS)
    throw new InvalidOptionError('labels', given, `an object of at most ${MAX_LABELS} strings`);
  const labels = Object.entries(given).map(([name, value]): [string, string] => {
    if (NAME.test(name)) return [name, identifierOption(`labels.${name}`, value)];
    throw new InvalidOptionError('labels', name, 'named by a letter and up to 63 letters, digits, _, . or -');
  });
  return labels.length === 0 ? undefined : Object.fromEntries(labels);
}

/** The condition that a saga has the label in this parameter. */
export function hasLabel(parameter: string): string {
  return `id in (select id from saga_instance_label where label = ${parameter})`;
}

/** Inserts a row with `insert`, and its labels in the same transaction. */
export function insertWithLabels(
  db: SqlDatabase<Dialect>,
  tx: SqlConnection<Dialect> | undefined,
  { id, record }: BeginRow,
  insert: (tx: SqlConnection<Dialect> | undefined) => Promise<number | undefined>,
): Promise<number | undefined> {
  const labels = labelTexts(record.labels);
  if (labels.length === 0) return insert(tx);
  const text = `insert into saga_instance_label (label, id) values ${labels.map(() => '(?, ?)').join(', ')}`;
  const work = async (within: SqlConnection<Dialect>): Promise<number | undefined> => {
    const nowMs = await insert(within);
    if (nowMs !== undefined)
      await withSchema('tccSagaSchema', () =>
        ask(unprepared(ours(within, db)), text, ...labels.flatMap((label) => [label, id])),
      );
    return nowMs;
  };
  if (tx !== undefined) return work(tx);
  return db.transaction(work, db.dialect === 'sqlite' ? {} : { isolation: 'read committed' });
}
