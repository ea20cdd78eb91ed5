import { deferred, onAbort, type Runtime } from '@quorate/runtime';
import { coalesce, Lease, settleWithin } from '@quorate/runtime/internal';
import type { ConsumeRequest } from '../contract.js';
import { BrokerError } from '../errors.js';
import { LEFT, type Link, type Order, type Report } from './link.js';

/** A member's work for one dispatcher, from the offer of a link to its end. */
export class Worker {
  readonly #recalled = new AbortController();
  readonly #lost = new AbortController();
  readonly #idle = deferred();
  #lease: Lease | undefined;
  #held = 0;
  #done: number[] = [];
  #hasLeft = false;
  /** Resolves when the handlers of this link and of all earlier ones have ended, or have lost their messages for long. */
  readonly ended: Promise<unknown>;

  constructor(
    readonly link: Link<Report, Order>,
    readonly request: ConsumeRequest,
    readonly leaseMs: number,
    readonly runtime: Runtime,
    /** The end of the link before. */
    earlier: Promise<unknown> | undefined,
  ) {
    this.ended = Promise.all([earlier, this.#idle.promise]).then(() => {
      this.leave();
    });
    void Promise.resolve(earlier).then(() => {
      this.#begin();
    });
  }

  #begin(): void {
    if (this.#recalled.signal.aborted) return;
    const { runtime, leaseMs, request } = this;
    const what = `the lease on a share of group ${JSON.stringify(request.group)}`;
    const { signal } = (this.#lease = new Lease({ runtime, what, leaseMs, sentAtMs: runtime.monotonic() }));
    onAbort(signal, () => {
      request.failed(signal.reason);
      this.abort(signal.reason);
    });
    this.ping();
  }

  /** Aborts the messages if the lease has run out by the clock. */
  checkLease(): void {
    this.#lease?.isHeld();
  }

  /** Asks for a renewal of the lease. */
  ping(): void {
    if (this.#lease?.isHeld() === true)
      this.link.send({ ping: this.runtime.monotonic(), blocked: this.request.blockedKeys?.() ?? [] });
  }

  receive({ messages = [], confirm, pong, end }: Order): void {
    if (confirm === true) this.link.send({ confirmed: true });
    if (pong !== undefined) this.#lease?.renewed(pong);
    if (end === 'recall') this.recall();
    if (end === 'abort') this.abort();
    if (this.#recalled.signal.aborted || this.#lease?.isHeld() !== true) return;
    for (const [number, record, redelivered = false] of messages) {
      this.#held++;
      this.request.deliver({
        record,
        redelivered,
        signal: this.#lost.signal,
        recalled: this.#recalled.signal,
        acknowledge: () => {
          if (this.#done.push(number) === 1) void this.#reportDone(undefined);
        },
        released: () => {
          if (--this.#held === 0 && this.#recalled.signal.aborted) this.#idle.resolve();
        },
      });
    }
  }

  /** The messages that end in one turn of the event loop share a report. */
  readonly #reportDone = coalesce<undefined, undefined>(() => {
    if (!this.#hasLeft) this.link.send({ done: this.#done.splice(0) });
    return Promise.resolve([]);
  });

  /** Begins nothing new, and leaves when the running handlers have ended. */
  recall(): void {
    if (this.#recalled.signal.aborted) return;
    this.#recalled.abort();
    if (this.#held === 0) this.#idle.resolve();
    else this.link.send({ state: 'leaving' });
  }

  /** Also aborts the running handlers. One that ignores its signal is awaited for half a lease. */
  abort(reason?: unknown): void {
    if (this.#lost.signal.aborted) return;
    this.#lost.abort(
      reason ?? new BrokerError('BROKER_UNAVAILABLE', 'the member that passed the message on has lost it'),
    );
    this.recall();
    void settleWithin(this.runtime, this.leaseMs / 2, this.#idle.promise).then(() => {
      this.#idle.resolve();
    });
  }

  /** Gives back what is not done. */
  leave(): void {
    if (this.#hasLeft) return;
    this.#hasLeft = true;
    this.#idle.resolve();
    this.#lease?.release();
    if (this.#done.length > 0) this.link.send({ done: this.#done.splice(0) });
    this.link.send(LEFT);
  }
}
