import { type ErrorReporter, InvalidOptionError, type Runtime, type Timer } from '@quorate/runtime';
import { TransportError } from '@quorate/transport';
import { type Chain, endOf } from './credentials.js';

const DAY_MS = 86_400_000;
/** Tools renew a certificate after about two thirds of its life, so a warning in the last fifth means that they did not. */
const WARNING_SHARE = 1 / 5;
const LONGEST_WARNING_MS = 14 * DAY_MS;
/** The wall clock can be corrected, so no timer reaches further than this. */
const LONGEST_WAIT_MS = 3_600_000;

const CURE = 'renew it, and pass the new one to setTls';

/** Watches the earliest end in the chain of this node's certificate: warns once before it, and calls `onExpired` after it. */
export class CertificateExpiry {
  readonly #runtime: Runtime;
  readonly #endsAtMs: number;
  readonly #end: string;
  readonly #name: string;
  #warnAtMs: number;
  #timer: Timer | undefined;

  /** Throws `InvalidOptionError` if the node's own certificate has expired already. */
  constructor(runtime: Runtime, chain: Chain) {
    const [own] = chain;
    const earliest = chain.reduce((one, other) => (endOf(other) < endOf(one) ? other : one));
    const { validFrom, subject } = earliest;
    this.#name =
      earliest === own
        ? "this node's certificate"
        : `the authority ${JSON.stringify(subject)} of this node's certificate`;
    this.#runtime = runtime;
    this.#endsAtMs = endOf(earliest);
    this.#end = new Date(this.#endsAtMs).toISOString();
    const lifeMs = this.#endsAtMs - Date.parse(validFrom);
    this.#warnAtMs = this.#endsAtMs - Math.min(LONGEST_WARNING_MS, lifeMs * WARNING_SHARE);
    if (runtime.now() <= endOf(own)) return;
    const found = `expired at ${new Date(endOf(own)).toISOString()}`;
    throw new InvalidOptionError('auth.tls.cert', found, 'a certificate that is valid');
  }

  start(report: ErrorReporter, onExpired: (error: Error) => void): void {
    const nowMs = this.#runtime.now();
    if (nowMs > this.#endsAtMs) {
      onExpired(this.#error(`expired at ${this.#end}, so peers refuse new connections`));
      return;
    }
    if (nowMs >= this.#warnAtMs) {
      this.#warnAtMs = Number.POSITIVE_INFINITY;
      report(this.#error(`expires at ${this.#end}`), 'the link will soon be refused');
    }
    const waitMs = Math.min(LONGEST_WAIT_MS, this.#warnAtMs - nowMs, this.#endsAtMs + 1 - nowMs);
    this.#timer = this.#runtime.setTimer(waitMs, () => this.start(report, onExpired));
  }

  stop(): void {
    this.#timer?.cancel();
  }

  #error(what: string): TransportError {
    return new TransportError('UNAUTHENTICATED', `${this.#name} ${what}; ${CURE}`, {
      definite: true,
    });
  }
}
