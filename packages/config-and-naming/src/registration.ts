import {
  abortable,
  backoff,
  deadline,
  type ErrorReporter,
  type Runtime,
  sleep,
  type Timer,
} from '@quorate/runtime';
import type { Backend, EntryWrite } from './contract.js';

/** An instance in the registry, kept there by heartbeats until it is closed. Made by `naming.register`. */
export interface Registration extends AsyncDisposable {
  readonly id: string;
  /**
   * Aborts when the registration may have expired, because no heartbeat succeeded for its time to live. It restores itself,
   * and there is a new signal from then on.
   */
  readonly lost: AbortSignal;
  /** Takes the instance out of the registry. Call it before the service stops taking requests. Idempotent. */
  close(): Promise<void>;
}

/** Heartbeats within one time to live: one may be lost, and another one late. */
const HEARTBEATS = 3;

/**
 * Writes an entry and keeps it alive.
 *
 * ```
 *   write ──▶ registered ──heartbeat answers──▶ registered
 *     ▲           └──────the entry is gone, or no answer for ttlMs──▶ lost ──┐
 *     └───────────────────────────────────────────────────────────────────┘
 * ```
 */
export class KeptRegistration implements Registration {
  readonly id: string;
  readonly #backend: Backend;
  readonly #write: EntryWrite & { readonly ttlMs: number };
  readonly #runtime: Runtime;
  readonly #report: ErrorReporter;
  readonly #stop = new AbortController();
  #lost = new AbortController();
  /** Aborts `lost` one time to live after the last successful heartbeat was sent. */
  #expiry: Timer | undefined;
  #loop: Promise<void> = Promise.resolve();
  #closing: Promise<void> | undefined;

  constructor(
    id: string,
    write: EntryWrite & { readonly ttlMs: number },
    host: { readonly backend: Backend; readonly runtime: Runtime; readonly report: ErrorReporter },
  ) {
    this.id = id;
    this.#write = write;
    this.#backend = host.backend;
    this.#runtime = host.runtime;
    this.#report = host.report;
  }

  get lost(): AbortSignal {
    return this.#lost.signal;
  }

  /** Resolves when the instance is in the registry. */
  async start(): Promise<void> {
    await this.#beat(true, this.#stop.signal);
    this.#loop = this.#keep();
  }

  close(): Promise<void> {
    return (this.#closing ??= this.#close());
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #keep(): Promise<void> {
    const { signal } = this.#stop;
    const { ttlMs } = this.#write;
    const everyMs = ttlMs / HEARTBEATS;
    const delays = backoff(this.#runtime, { minMs: everyMs / 10, maxMs: everyMs });
    let pauseMs = everyMs;
    for (;;) {
      await sleep(this.#runtime, pauseMs, { signal, keepAlive: false }).catch(() => undefined);
      if (signal.aborted) return;
      try {
        // A heartbeat that hangs leaves time for two more.
        using limit = deadline(this.#runtime, ttlMs / (HEARTBEATS + 1), { signal, what: 'a heartbeat' });
        await this.#beat(this.#lost.signal.aborted, limit.signal);
        delays.reset();
        pauseMs = everyMs;
      } catch (error) {
        if (this.#stopped) return;
        this.#report(error, `a heartbeat of ${this.#write.key} failed; it is tried again`);
        pauseMs = delays.nextMs();
      }
    }
  }

  get #stopped(): boolean {
    return this.#stop.signal.aborted;
  }

  /** One heartbeat, which writes the entry if it is gone. */
  async #beat(isGone: boolean, signal: AbortSignal): Promise<void> {
    const { key, ttlMs } = this.#write;
    const sentAt = this.#runtime.monotonic();
    const kept = isGone ? [] : await abortable(this.#backend.renew([key], ttlMs, { signal }), signal);
    if (kept.length === 0) {
      if (!isGone) this.#lost.abort(new Error(`the registration ${key} has expired`));
      await abortable(this.#backend.publish([this.#write], { signal }), signal);
    }
    if (this.#lost.signal.aborted) this.#lost = new AbortController();
    this.#expiry?.cancel();
    this.#expiry = this.#runtime.setTimer(Math.max(0, sentAt + ttlMs - this.#runtime.monotonic()), () => {
      this.#lost.abort(new Error(`no heartbeat of ${key} succeeded for ${String(ttlMs)} ms`));
    });
  }

  async #close(): Promise<void> {
    this.#stop.abort();
    await this.#loop;
    this.#expiry?.cancel();
    await this.#backend.publish([{ key: this.#write.key, value: null }]).catch((error: unknown) => {
      this.#report(error, `${this.#write.key} could not be taken out; it expires`);
    });
  }
}
