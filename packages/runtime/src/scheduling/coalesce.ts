import { platform } from '#platform';
import { optionNames } from '../values/options.js';
import { type Deferred, deferred } from './deferred.js';

/** Options of {@link coalesce}. */
export interface CoalesceOptions {
  /**
   * The most items of a batch.
   * @defaultValue Infinity
   */
  readonly maxItems?: number;
  /**
   * Whether an error may be the fault of a single item. The items of that batch then run again one by one, so that a bad
   * one fails alone. Only for work that had no effect when it failed.
   * @defaultValue no error is
   */
  readonly oneToBlame?: (error: unknown) => boolean;
}

/**
 * Turns single calls into batches. One batch runs at a time, and calls that come meanwhile go into the next one: an idle
 * caller waits for nobody, and busy callers share round trips, commits and syncs.
 *
 * `run` returns the answers in the order of the items. If it rejects, every call of that batch rejects with the same
 * error, unless `oneToBlame` says otherwise.
 */
export function coalesce<Item, Answer>(
  run: (items: readonly Item[]) => Promise<readonly Answer[]>,
  options: CoalesceOptions = {},
): (item: Item) => Promise<Answer> {
  optionNames('coalesce', options, { maxItems: true, oneToBlame: true });
  const { maxItems = Number.POSITIVE_INFINITY, oneToBlame = () => false } = options;
  interface Call {
    readonly item: Item;
    readonly answer: Deferred<Answer>;
  }
  let waiting: Call[] = [];
  let running = false;

  const runBatch = async (batch: readonly Call[]): Promise<void> => {
    try {
      const answers = await run(batch.map(({ item }) => item));
      for (const [index, { answer }] of batch.entries()) answer.resolve(answers[index] as Answer);
    } catch (error) {
      if (batch.length > 1 && oneToBlame(error)) for (const call of batch) await runBatch([call]);
      else for (const { answer } of batch) answer.reject(error);
    }
  };
  const runAll = async (): Promise<void> => {
    while (waiting.length > 0) {
      const batch = waiting.slice(0, maxItems);
      waiting = waiting.slice(maxItems);
      await runBatch(batch);
    }
    running = false;
  };

  return (item) => {
    const answer = deferred<Answer>();
    waiting.push({ item, answer });
    if (!running) {
      running = true;
      // Later calls of the same turn of the event loop join the first batch.
      platform.nextTurn(() => void runAll());
    }
    return answer.promise;
  };
}
