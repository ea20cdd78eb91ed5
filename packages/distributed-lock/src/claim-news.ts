import type { Runtime } from '@quorate/runtime';
import { Alarm } from '@quorate/runtime/internal';
import type { Cancellation } from './cancellation.js';
import type { ClaimGrant, ClaimWatch } from './contract.js';

/** Receives the backend's notifications about one claim, while it waits and while it holds the lock. */
export class ClaimNews implements ClaimWatch {
  /** Called when the backend says that the lock is lost. Set while the lock is held. */
  onLost: ((cause: unknown) => void) | undefined;
  readonly #alarm: Alarm;
  #grant: ClaimGrant | undefined;

  constructor(runtime: Runtime) {
    this.#alarm = new Alarm(runtime);
  }

  changed(grant?: ClaimGrant): void {
    if (grant !== undefined) this.#grant = grant;
    this.#alarm.ring();
  }

  lost(cause: unknown): void {
    this.onLost?.(cause);
    this.changed();
  }

  /** Waits for news for at most `delayMs`. Resolves with the grant, if one was announced. */
  async next(delayMs: number, stop: Cancellation): Promise<ClaimGrant | undefined> {
    const ignoreStop = stop.onCancel(() => this.#alarm.ring());
    await this.#alarm.wait(delayMs);
    ignoreStop();
    stop.throwIfCancelled();
    const grant = this.#grant;
    this.#grant = undefined;
    return grant;
  }
}
