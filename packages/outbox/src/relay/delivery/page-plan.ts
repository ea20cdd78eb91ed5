/** Decides whether the ordinary topics of a relay read a page, and how long it is. */
import type { InFlight } from '../../core/delivery.js';
import type { Fetched } from '../../store-contracts/relay-store.js';
import type { Courier } from './courier.js';
import type { RelaySettings } from '../options/relay-options.js';

/** The size of a page, and the topics that it leaves out. */
export interface NextPage {
  readonly limit: number;
  readonly withoutTopics: readonly string[];
}

/** The page to read next, if any. It leaves out the topics that are backed up. `calls` is the number of batches that it may feed. */
export function planPage<T extends object>(
  { batchSize, maxInFlight }: RelaySettings<T>,
  courier: Courier<T>,
  inFlight: InFlight<Fetched<T>>,
  calls = 1,
): NextPage | undefined {
  const { isHungry, backedUp: withoutTopics } = courier.queue;
  if (!isHungry) return undefined;
  const room = maxInFlight - inFlight.messages;
  if (room >= batchSize)
    return { limit: room >= calls * batchSize ? calls * batchSize : batchSize, withoutTopics };
  // Quick handlers make room for a whole page soon. Beside slow ones, half of the room remains for one more topic.
  const mustShare = courier.shortenSlowCalls() || withoutTopics.length > 0;
  return mustShare && room > 0 ? { limit: Math.ceil(room / 2), withoutTopics } : undefined;
}
