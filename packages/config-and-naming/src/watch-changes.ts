import { abortable, type Deferred, deferred, onAbort, type Runtime, type Timer } from '@quorate/runtime';
import type { WatchEvent } from './contract.js';

/** Wakes everybody who waits for the next change. */
export class Bell {
  #next: Deferred<void> = deferred();

  /** Resolves at the next ring, or when the signal aborts. Take it before you look, so that no change is missed. */
  next(signal?: AbortSignal): Promise<void> {
    return abortable(this.#next.promise, signal).catch(() => undefined);
  }

  ring(): void {
    const rung = this.#next;
    this.#next = deferred();
    rung.resolve();
  }
}

/** Where {@link watchChanges} reads. */
export interface ChangeSource {
  readonly runtime: Runtime;
  /** Rings when there may be changes. */
  readonly bell: Bell;
  /** It confirms this often that nothing was missed, in milliseconds. */
  readonly confirmMs: number;
  /**
   * Reads what changed after a revision, and the revision up to which it has looked. `confirm`: the
   * answer has to include everything that was published by now.
   */
  read(
    prefix: string,
    after: number,
    confirm: boolean,
  ): Promise<{ readonly events: readonly WatchEvent[]; readonly revision: number }>;
}

/** The watch of every backend that can tell its changes since a revision. */
export async function* watchChanges(
  source: ChangeSource,
  prefix: string,
  after: number,
  signal: AbortSignal | undefined,
): AsyncGenerator<WatchEvent, void, undefined> {
  const { runtime, bell, confirmMs } = source;
  let wake = deferred();
  /** Undefined when a confirmation is due. Rings do not put it off: they may all be for other keys. */
  let timer: Timer | undefined;
  const ignore = onAbort(signal, () => wake.resolve());
  try {
    while (!isAborted(signal)) {
      wake = deferred();
      void bell.next().then(wake.resolve);
      const confirm = timer === undefined;
      const { events, revision } = await abortable(source.read(prefix, after, confirm), signal);
      for (const event of events) yield event;
      after = revision;
      if (confirm) {
        yield { type: 'current', revision };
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

/** A function, because a signal may abort during any wait, which the compiler does not know. */
function isAborted(signal: AbortSignal | undefined): boolean {
  return signal?.aborted === true;
}
