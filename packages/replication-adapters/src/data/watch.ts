/**
 * A watch follows the history of its node from a place. It buffers nothing: a slow reader falls behind in that history,
 * and gets a `reset` once its place is gone.
 */
import { errorCode, type Runtime, sleep } from '@quorate/runtime';
import { yieldIfDue } from '@quorate/runtime/internal';
import { formatPlace, parsePlace, type Place } from '../core/data-tokens.js';
import { rangeOf } from '../core/key-range.js';
import type { WatchEvent, WatchOptions } from './contract.js';
import type { DataSource } from './source.js';

/** After this many changes of other keys the reader gets a new token, so that its last one does not get too old. */
const PROGRESS_EVERY = 1_000;
/** The node is being refilled or has no primary. The watch waits for that to pass. */
const PASSING: readonly unknown[] = ['STORE_CHANGED', 'NOT_CAUGHT_UP', 'NO_PRIMARY', 'UNKNOWN_OUTCOME'];
const RETRY_MS = 100;
const ALIVE_MS = 3_600_000;
const ENDED = Symbol('ended');

/** Throws `INVALID_TOKEN` at once. A watch without a token takes its place now, not at the first `next`. */
export function watch<T>(
  runtime: Runtime,
  source: () => DataSource<T>,
  { prefix = '', after, signal }: WatchOptions,
): AsyncIterable<WatchEvent<T>> {
  const range = rangeOf(prefix);
  const tokenOf = (place: Place): string => formatPlace('after', prefix, place);

  async function ask<R>(question: (node: DataSource<T>) => Promise<R>): Promise<R | typeof ENDED> {
    const hasEnded = (): boolean => signal?.aborted === true;
    while (!hasEnded()) {
      // A watch that waits keeps the process alive, as any other call does.
      const alive = runtime.setTimer(ALIVE_MS, () => undefined, { keepAlive: true });
      try {
        return await question(source());
      } catch (error) {
        if (errorCode(error) === 'CLOSED' || hasEnded()) break;
        if (!PASSING.includes(errorCode(error))) throw error;
        await sleep(runtime, RETRY_MS);
      } finally {
        alive.cancel();
      }
    }
    return ENDED;
  }

  async function present(): Promise<Place | typeof ENDED> {
    for (;;) {
      const place = await ask((node) => node.present(signal));
      if (place !== undefined) return place;
    }
  }

  async function* follow(start: Promise<Place | typeof ENDED>): AsyncIterable<WatchEvent<T>> {
    let place = await start;
    if (place !== ENDED && after === undefined) yield { type: 'progress', token: tokenOf(place) };
    let passed = 0;
    while (place !== ENDED) {
      const from: Place = place;
      const found = await ask((node) => node.changes(range, from, signal));
      if (found === ENDED) return;
      if (found === undefined) {
        place = await present();
        if (place !== ENDED) yield { type: 'reset', token: tokenOf(place) };
        continue;
      }
      for (const { key, item, place: at } of found.changes) {
        if (signal?.aborted === true) return;
        const token = tokenOf(at);
        yield item === undefined ? { type: 'delete', key, token } : { type: 'write', ...item, token };
      }
      if (found.passed > 0) await yieldIfDue(runtime);
      place = found.place;
      passed += found.passed - found.changes.length;
      if (passed < PROGRESS_EVERY) continue;
      passed = 0;
      yield { type: 'progress', token: tokenOf(place) };
    }
  }

  const start = after === undefined ? present() : Promise.resolve(parsePlace('after', prefix, after));
  // The reader gets a failure with its first `next`, which may come much later or never.
  start.catch(() => undefined);
  return follow(start);
}
