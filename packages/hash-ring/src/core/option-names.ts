import { optionNames } from '@quorate/runtime';

const PLACEMENT_NAMES = [
  'strategy',
  'nodes',
  'tokenSpace',
  'hash',
  'seed',
  'epoch',
  'pointsPerWeight',
  'buckets',
  'client',
  'tableSize',
  'partitions',
  'loadFactor',
  'inner',
];

/** Like `optionNames`, but a placement may stand for its own settings, as in `createRing(nodes, ring)`. */
export function placementOptionNames<T extends object>(
  place: string,
  options: T,
  known: { readonly [Name in keyof Required<T>]: true },
): void {
  const { tokenSpace } = (options as { readonly tokenSpace?: unknown } | null) ?? {};
  optionNames(place, options, known, tokenSpace === undefined ? undefined : PLACEMENT_NAMES);
}
