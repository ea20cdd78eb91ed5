import { abortable } from '@quorate/runtime';
import type { NodeId } from './contract.js';
import { TransportError } from './errors.js';
import { Notifier } from './notifier.js';

/**
 * Counts and limits the bytes on their way to one peer in one session. Links whose medium has no back-pressure build
 * `send`, `writable` and `queuedBytes` on it.
 */
export class SendWindow {
  readonly #progress = new Notifier();
  #queuedBytes = 0;
  /** The largest refused frame. Waking a sender for any free byte would only refuse it again. */
  #refusedBytes = 0;
  #ended = false;

  constructor(
    readonly peer: NodeId,
    /** At least the size of the largest frame. */
    readonly limitBytes: number,
  ) {}

  /** A window without a session: waiting for it fails at once. */
  static ended(peer: NodeId): SendWindow {
    const window = new SendWindow(peer, 0);
    window.end();
    return window;
  }

  /** Bytes added and not yet removed. */
  get queuedBytes(): number {
    return this.#queuedBytes;
  }

  /** Adds a frame of this many bytes, unless it exceeds the limit. */
  add(bytes: number): 'queued' | 'dropped-full' {
    if (this.#queuedBytes + bytes > this.limitBytes) {
      this.#refusedBytes = Math.max(this.#refusedBytes, bytes);
      return 'dropped-full';
    }
    this.#queuedBytes += bytes;
    return 'queued';
  }

  /**
   * Removes bytes that have left. Returns false and changes nothing if there were fewer: then the peer's report is
   * wrong.
   */
  remove(bytes: number): boolean {
    if (bytes > this.#queuedBytes) return false;
    this.#queuedBytes -= bytes;
    if (this.#queuedBytes === 0) this.#refusedBytes = 0;
    this.#progress.notify();
    return true;
  }

  /** Ends the session and notifies all waiters. */
  end(): void {
    this.#ended = true;
    this.#queuedBytes = 0;
    this.#progress.notify();
  }

  /** Resolves at the next `remove` or `end`. */
  changed(): Promise<void> {
    return this.#progress.next();
  }

  /**
   * Resolves when the largest refused frame would be accepted. Rejects with `PEER_DOWN` when the session ends, or
   * with the reason of `signal`.
   */
  async writable(signal?: AbortSignal): Promise<void> {
    while (!this.#ended && this.#queuedBytes + this.#refusedBytes > this.limitBytes)
      await abortable(this.changed(), signal);
    if (!this.#ended) return;
    throw new TransportError('PEER_DOWN', `no session with ${JSON.stringify(this.peer)}`, {
      definite: true,
      peer: this.peer,
    });
  }
}
