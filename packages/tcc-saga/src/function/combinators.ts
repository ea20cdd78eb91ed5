/** `s.race` and `s.map`. The number of promise callbacks in each decides the order of steps in stored sagas, and must not change. */
import { integerOption, InvalidOptionError, optionNames } from '@quorate/runtime';
import { Asked } from './asked.js';

/** The items of one `s.map` that have begun and not ended. */
export interface Lanes {
  open: number;
}

/** `s.race`. `onLoserFailed` learns of an entrant that is no step, and fails after another one has won. */
export function race(
  entrants: Readonly<Record<string, PromiseLike<unknown>>>,
  onLoserFailed: () => void,
): Promise<unknown> {
  const named = Object.entries(entrants);
  if (named.length === 0)
    throw new InvalidOptionError('entrants', entrants, 'an object with at least one promise');
  const own = Object.values(entrants).filter((one) => one instanceof Asked);
  for (const step of own) step.watch(1);
  let first: PromiseLike<unknown> | undefined;
  const all = named.map(async ([winner, one]) => {
    try {
      return { winner, value: await (one instanceof Asked ? one.answer.promise : one) };
    } catch (error) {
      if (first !== undefined && !(one instanceof Asked)) onLoserFailed();
      throw error;
    } finally {
      first ??= one;
    }
  });
  return Promise.race(all).finally(() => {
    for (const step of own) if (step !== first) step.watch(-1);
  });
}

/** `s.map`. `onFailed` gets its lanes when an item has failed. */
export function map(
  onFailed: (lanes: Lanes) => void,
  items: Iterable<unknown>,
  work: (item: unknown, index: number) => unknown,
  options: { readonly limit?: number } = {},
): Promise<unknown[]> {
  const { limit } = optionNames('options', options, { limit: true });
  const all = [...items];
  const width =
    limit === undefined ? all.length : Math.min(all.length, integerOption('limit', limit, { min: 1 }));
  const results: unknown[] = [];
  const lanes: Lanes = { open: width };
  let next = 0;
  const lane = async (): Promise<void> => {
    try {
      for (let at = next++; at < all.length; at = next++) results[at] = await work(all[at], at);
    } catch (error) {
      onFailed(lanes);
      throw error;
    } finally {
      next = all.length;
      lanes.open--;
    }
  };
  return Promise.all(Array.from({ length: width }, lane)).then(() => results);
}
