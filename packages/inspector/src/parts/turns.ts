import { setImmediate } from 'node:timers/promises';

const ITEMS_PER_TURN = 250;

/** Maps a long list in several turns of the event loop, so that the service goes on meanwhile. */
export async function mapInTurns<T, R>(items: readonly T[], map: (item: T) => R): Promise<R[]> {
  const results: R[] = [];
  for (const item of items) if (results.push(map(item)) % ITEMS_PER_TURN === 0) await setImmediate();
  return results;
}
