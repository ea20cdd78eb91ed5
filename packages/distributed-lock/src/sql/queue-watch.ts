import type { ClaimWatch } from '@quorate/distributed-lock';
import type { Runtime, Timer } from '@quorate/runtime';
import { ownersOf } from '../core/lease-row.js';

const MIN_PAUSE_MS = 25;
/** Beyond this pause the claims' own polls are as frequent. */
const MAX_PAUSE_MS = 1_000;
/** The pause is at most this share of the time for which the holders have been the same. */
const SHARE_OF_HOLD = 0.01;
/** For each so many claims that come before the first of ours, the pause is longer by as much again. */
const CLAIMS_AHEAD = 4;

/**
 * Tells the claims of this process that wait for a key when it is their turn, where no notification does.
 *
 * Each claim polls less often the longer it waits, and a queue moves only as fast as its head notices. So one reader looks at
 * the row for all of them, often while the queue moves and more rarely the longer one holder keeps the lock.
 */
export class QueueWatch {
  readonly #key: string;
  readonly #watches: ReadonlyMap<string, ClaimWatch>;
  readonly #runtime: Runtime;
  readonly #readState: () => Promise<string>;
  #holders: string | undefined;
  #movedAtMs = 0;
  #timer: Timer | undefined;
  #isReading = false;

  constructor(
    key: string,
    watches: ReadonlyMap<string, ClaimWatch>,
    runtime: Runtime,
    readState: () => Promise<string>,
  ) {
    this.#key = key;
    this.#watches = watches;
    this.#runtime = runtime;
    this.#readState = readState;
  }

  /** Takes the state of the row, as any statement has read or written it. */
  saw(state: string): void {
    const { holders, waiting } = ownersOf(this.#key, state);
    const nowMs = this.#runtime.monotonic();
    const names = JSON.stringify(holders);
    if (names !== this.#holders) [this.#holders, this.#movedAtMs] = [names, nowMs];
    for (const owner of holders) this.#watches.get(owner)?.changed();

    this.stop();
    const ahead = waiting.findIndex((owner) => this.#watches.has(owner));
    const pauseMs =
      Math.max(MIN_PAUSE_MS, SHARE_OF_HOLD * (nowMs - this.#movedAtMs)) * Math.max(1, ahead / CLAIMS_AHEAD);
    if (ahead >= 0 && pauseMs < MAX_PAUSE_MS)
      this.#timer = this.#runtime.setTimer(pauseMs, () => void this.#look());
  }

  stop(): void {
    this.#timer?.cancel();
  }

  async #look(): Promise<void> {
    if (this.#isReading) return;
    this.#isReading = true;
    try {
      this.saw(await this.#readState());
    } catch {
      // The claims' own polls meet the same failure and report it. The first that succeeds starts this again.
    }
    this.#isReading = false;
  }
}
