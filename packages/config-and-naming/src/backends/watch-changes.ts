import { abortable, onAbort, type Runtime, type Timer } from '@quorate/runtime';
import type { BackendCall, WatchCall, WatchEvent } from '../contract.js';

/** Wakes everybody who waits for the next change. */
export class Bell {
  #next: PromiseWithResolvers<void> = Promise.withResolvers();

  /** Resolves at the next ring, or when the signal aborts. Take it before you look, so that no change is missed. */
  next(signal?: AbortSignal): Promise<void> {
    return abortable(this.#next.promise, signal).catch(() => undefined);
  }

  ring(): void {
    const rung = this.#next;
    this.#next = Promise.withResolvers();
    rung.resolve();
  }
}

/** A place in a store: a revision, and the history that it belongs to if the caller knows it. */
export interface Position {
  readonly revision: number;
  readonly history?: string | undefined;
}

/** The changes after a position, and the position up to which the store was read. */
export interface Changes extends Position {
  readonly events: readonly WatchEvent[];
  readonly history: string;
}

/** Where {@link watchChanges} reads. */
export interface ChangeSource {
  readonly runtime: Runtime;
  /** Rings when there may be changes. */
  readonly bell: Bell;
  /** It confirms this often that nothing was missed, in milliseconds. */
  readonly confirmMs: number;
  /**
   * Reads what changed after a position, or everything if the position is not of the store's history. `confirm`: the
   * answer has to include everything that was published by now.
   */
  read(prefix: string, after: Position, call: BackendCall & { readonly confirm: boolean }): Promise<Changes>;
}

/** The watch of every backend that can tell its changes since a position. */
export async function* watchChanges(
  source: ChangeSource,
  prefix: string,
  after: number,
  { signal, history }: WatchCall = {},
): AsyncGenerator<WatchEvent, void, undefined> {
  const { runtime, bell, confirmMs } = source;
  let position: Position = { revision: after, history };
  let wake: PromiseWithResolvers<void> = Promise.withResolvers();
  /** Undefined when a confirmation is due. Rings do not put it off: they may all be for other keys. */
  let timer: Timer | undefined;
  const ignore = onAbort(signal, () => wake.resolve());
  try {
    while (!isAborted(signal)) {
      wake = Promise.withResolvers();
      void bell.next().then(wake.resolve);
      const confirm = timer === undefined;
      const { events, ...reached } = await abortable(
        source.read(prefix, position, { confirm, signal }),
        signal,
      );
      for (const event of events) yield event;
      position = reached;
      if (confirm) {
        yield { type: 'current', ...reached };
        timer = runtime.setTimer(confirmMs, () => {
          timer = undefined;
          wake.resolve();
        });
      }
      await wake.promise;
    }
  } catch (error) {
    if (!isAborted(signal)) throw error;
  } finally {
    timer?.cancel();
    ignore();
  }
}

/** The changes of a store in this process. `history` names its present history, which a restore ends. */
export function localChanges(
  store: { readonly revision: number; changesAfter(prefix: string, after: number): readonly WatchEvent[] },
  history: string,
  prefix: string,
  after: Position,
): Changes {
  const isKnown = (after.history ?? history) === history;
  const diverged = after.history !== undefined && after.revision > store.revision;
  const events = store
    .changesAfter(prefix, isKnown ? after.revision : -1)
    .map((event) => ({ ...event, history, ...(diverged && { diverged }) }));
  return { events, revision: store.revision, history };
}

/** A function, because a signal may abort during any wait, which the compiler does not know. */
function isAborted(signal: AbortSignal | undefined): boolean {
  return signal?.aborted === true;
}
