/** Decodes the wanted columns of a row event, and steps over the others. */
import { inflateRest } from './compression.js';
import { Cursor, damaged } from './cursor.js';
import type { RowChange, RowImage, RowLayout } from './entries.js';
import type { MappedColumn, TableMap } from './table-map.js';
import { type Speller, spellerOf } from './values.js';

/** The form of a row event. A `partial` one is an update whose JSON values may be differences. */
export interface RowsFormat {
  readonly change: 'insert' | 'update' | 'delete' | 'partial';
  /** Version 2 has a field of variable length before the columns. */
  readonly version: 1 | 2;
  readonly isCompressed: boolean;
}

const three = (first: number, version: 1 | 2, isCompressed: boolean): [number, RowsFormat][] =>
  (['insert', 'update', 'delete'] as const).map((change, n) => [
    first + n,
    { change, version, isCompressed },
  ]);

/** The row events by their types. */
export const ROWS_FORMATS: ReadonlyMap<number, RowsFormat> = new Map([
  ...three(23, 1, false),
  ...three(30, 2, false),
  [39, { change: 'partial', version: 2, isCompressed: false }],
  ...three(166, 1, true),
  ...three(169, 2, true),
]);

/** A logged column, and the places in a {@link RowImage} that want its value. */
interface Step {
  readonly column: MappedColumn;
  readonly wanted: readonly { readonly place: number; readonly spell: Speller }[];
}

/** Null if the table does not fit the layout. */
type Plan = readonly Step[] | null;

const plans = new WeakMap<TableMap, WeakMap<RowLayout, Plan>>();

function makePlan({ columns }: TableMap, layout: RowLayout): Plan {
  if (columns === undefined) return null;
  const hidden = columns.length - layout.columnCount;
  if (hidden < 0 || hidden > layout.hiddenColumns) return null;
  const steps = columns.map((column) => ({ column, wanted: [] as Step['wanted'][number][] }));
  for (const [place, wanted] of layout.columns.entries()) {
    const step = steps[wanted.index];
    const spell = step && spellerOf(wanted, step.column);
    if (step === undefined || spell === undefined) return null;
    step.wanted.push({ place, spell });
  }
  return steps;
}

function planOf(map: TableMap, layout: RowLayout): Plan {
  let ofMap = plans.get(map);
  if (ofMap === undefined) plans.set(map, (ofMap = new WeakMap()));
  let plan = ofMap.get(layout);
  if (plan === undefined) ofMap.set(layout, (plan = makePlan(map, layout)));
  return plan;
}

const bitmapBytes = (bits: number): number => (bits + 7) >> 3;
const hasBit = (bytes: Buffer, bitmap: number, bit: number): boolean =>
  ((bytes[bitmap + (bit >> 3)] ?? 0) & (1 << (bit & 7))) !== 0;

/** Reads the bitmap of the columns that the images have. */
function presentSteps(body: Cursor, plan: readonly Step[]): readonly Step[] {
  const bitmap = body.skip(bitmapBytes(plan.length));
  for (let index = 0; index < plan.length; index++)
    if (!hasBit(body.bytes, bitmap, index)) return plan.filter((_, bit) => hasBit(body.bytes, bitmap, bit));
  return plan;
}

/** Reads one image. The columns that it lacks keep their values of `base`. */
function readImage(rows: Cursor, steps: readonly Step[], base: RowImage): RowImage {
  const image = base.slice();
  const nulls = rows.skip(bitmapBytes(steps.length));
  let bit = 0;
  for (const { column, wanted } of steps) {
    if (hasBit(rows.bytes, nulls, bit++)) {
      for (const { place } of wanted) image[place] = null;
      continue;
    }
    const start = rows.skip(column.prefix === 0 ? column.size : rows.uint(column.prefix));
    for (const { place, spell } of wanted) image[place] = spell(rows.bytes, start, rows.at);
  }
  return image;
}

/** Steps over the options of a partial update. A difference has a length like a whole value, so it does not matter which is which. */
function skipValueOptions(rows: Cursor, plan: readonly Step[]): void {
  const options = rows.packed();
  if (options > 1) throw damaged(`a partial update has the options ${options}`);
  if (options === 1) rows.skip(bitmapBytes(plan.filter(({ column }) => column.storage === 'json').length));
}

/** Decodes an event from after its table's id. Undefined if the table does not fit the layout. */
export function readRows(
  body: Cursor,
  { change, version, isCompressed }: RowsFormat,
  map: TableMap,
  layout: RowLayout,
): RowChange[] | undefined {
  const plan = planOf(map, layout);
  if (plan === null) return undefined;
  body.skip(2);
  if (version === 2) body.skip(body.uint(2) - 2);
  if (body.packed() !== plan.length)
    throw damaged(`rows of ${map.table.name} have other columns than their table`);
  const first = presentSteps(body, plan);
  const second = change === 'update' || change === 'partial' ? presentSteps(body, plan) : [];
  const rows = isCompressed ? new Cursor(inflateRest(body)) : body;
  const unknown: RowImage = layout.columns.map(() => undefined);

  // With minimal images, an insert of nothing but defaults has no columns, and so no bytes.
  if (first.length + second.length === 0) {
    if (change !== 'insert' || rows.left > 0) throw damaged(`rows of ${map.table.name} have no columns`);
    return [{ after: unknown }];
  }
  const changes: RowChange[] = [];
  while (rows.left > 0) {
    const image = readImage(rows, first, unknown);
    if (change === 'insert') changes.push({ after: image });
    else if (change === 'delete') changes.push({ before: image });
    else {
      if (change === 'partial') skipValueOptions(rows, plan);
      changes.push({ before: image, after: readImage(rows, second, image) });
    }
  }
  return changes;
}
