import { optionNames } from '@quorate/runtime';

/** Like `optionNames`, but a placement may stand for its own settings, as in `createRing(nodes, ring)`. */
export function placementOptionNames<T extends object>(
  place: string,
  options: T,
  known: { readonly [Name in keyof Required<T>]: true },
): void {
  const { tokenSpace } = (options as { readonly tokenSpace?: unknown } | null) ?? {};
  if (tokenSpace === undefined) optionNames(place, options, known);
}
