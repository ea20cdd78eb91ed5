/**
 * Leaves the user's values out of a read. An input and a result may each have a megabyte, and most calls use neither.
 *
 * A result has no column, so the server cuts it out of the state: see `state-text.ts`. Never store a record that was read without
 * its result.
 */
import type { Dialect } from '@quorate/sql';
import { RESULT_MARKS } from './state-text.js';

/**
 * The parts that a store may leave out. An `input` that is left out is undefined.
 * - `open-input`: the input, unless the instance has ended.
 * - `input`: every input.
 * - `values`: every input, and large results.
 */
export type Omission = 'open-input' | 'input' | 'values';

/** A registered symbol, because the caller may have another copy of this package. */
const WITHOUT_VALUES = Symbol.for('@quorate/tcc-saga#withoutValues');

/** Marks the filter of a list or a survey, whose caller uses no input and no result. A wait with such options gets no input. */
export function withoutValues<const Filter extends object>(filter: Filter): Filter {
  return { ...filter, [WITHOUT_VALUES]: true };
}

/** Reads the mark of {@link withoutValues}. */
export function omissionOf(filter: object): 'values' | undefined {
  return WITHOUT_VALUES in filter ? 'values' : undefined;
}

/** The SQL for the columns `input` and `state` as text. */
export function valueColumns(dialect: Dialect, omit: Omission | undefined): string {
  const [cast, ended] = dialect === 'postgres' ? ['::text', 'ended_at'] : ['', 'ended_ms'];
  const ofEnded = omit === 'open-input' ? `case when ${ended} is not null then input${cast} end` : 'null';
  const input = omit === undefined ? `input${cast}` : ofEnded;
  return `${input} as input, ${omit === 'values' ? stateWithoutResult(dialect) : `state${cast}`} as state`;
}

/** The SQL for the column `state` without a large result. */
export function stateWithoutResult(dialect: Dialect): string {
  const { result, published, pages, end, tailLength } = RESULT_MARKS;
  const find = (text: string, mark: string): string =>
    `${dialect === 'postgres' ? 'strpos' : 'instr'}(${text}, '${mark}')`;
  const tail = dialect === 'sqlite' ? `substr(state, -${tailLength})` : `right(state, ${tailLength})`;
  const start = find('state', result);
  const kept = [`substr(state, 1, ${start} - 1)`, `substr(${tail}, ${find(tail, pages)})`] as const;
  const cut = `case when status = 'completed' and ${tail} like '%${pages}%${end}' and ${start} > 0 and ${find(kept[0], published)} = 0
    then ${dialect === 'mysql' ? `concat(${kept.join(', ')})` : kept.join(' || ')} else state end`;
  // Without the offset, PostgreSQL would decompress the column for each mention.
  return dialect === 'postgres'
    ? `(select ${cut} from (select state::text as state offset 0) as whole)`
    : cut;
}

/** An input from its column, which is null if it was left out. */
export function parsedInput(text: string | null): unknown {
  return text === null ? undefined : JSON.parse(text);
}
