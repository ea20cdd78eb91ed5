/**
 * Keeps most of a relay's slots for endpoints that answer. A request that gets no answer takes one of those 16 slots for a
 * second, so two kinds of request get only four slots each:
 *
 * - trials of endpoints that have rested;
 * - during a jam, requests to endpoints in doubt: this process has no answer from them, or is waiting too long for one.
 *
 * There is a jam while eight endpoints keep a request waiting, and no endpoint in doubt has answered since those requests began.
 */
import type { Runtime } from '@quorate/runtime';
import { RecentMap } from './recent-map.js';

/** The relay frees the slot of a request after this time. */
export const SLOW_MS = 1_000;
const SLOTS = 4;
const JAM_ENDPOINTS = 8;
/** Messages that were put off come back at this pace, so that they never crowd out the others, and in batches, which cost less. */
const LINE = { spacingMs: 10, batchMs: 500 };

interface OpenRequest {
  readonly endpoint: string;
  readonly kind: 'ordinary' | 'doubtful' | 'trial';
  readonly begunAt: number;
}

/** A request that may be sent. Dispose of it when it has ended. */
export interface Turn extends Disposable {
  answered(): void;
  /** Whether the endpoint has answered no request since this one began. */
  isEndpointSilent(): boolean;
}

/** The open requests of one sender in one process. */
export class Pacer {
  readonly #runtime: Runtime;
  readonly #open = new Set<OpenRequest>();
  readonly #answeredAt = new RecentMap<number>();
  #doubtClearedAt = -Infinity;
  readonly #lineEndsAt = { doubtful: -Infinity, trial: -Infinity };

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  /** Whether a jam keeps requests from this endpoint. */
  holdsBack(endpoint: string): boolean {
    if (!this.#isInDoubt(endpoint)) return false;
    const open = [...this.#open];
    const stuck = open.filter(
      (one) => one.kind !== 'trial' && one.begunAt > this.#doubtClearedAt && this.#isUnanswered(one),
    );
    if (new Set(stuck.map((one) => one.endpoint)).size < JAM_ENDPOINTS) return false;
    return this.#isFull('doubtful') || open.some((one) => one.endpoint === endpoint);
  }

  /** Begins a request, or returns undefined if it has to wait. */
  begin(endpoint: string, isTrial: boolean): Turn | undefined {
    if (isTrial ? this.#isFull('trial') : this.holdsBack(endpoint)) return undefined;
    const kind = isTrial ? 'trial' : this.#isInDoubt(endpoint) ? 'doubtful' : 'ordinary';
    const request: OpenRequest = { endpoint, kind, begunAt: this.#runtime.monotonic() };
    this.#open.add(request);
    return {
      answered: () => {
        const now = this.#runtime.monotonic();
        if (this.#isInDoubt(endpoint)) this.#doubtClearedAt = now;
        this.#answeredAt.set(endpoint, now);
      },
      isEndpointSilent: () => this.#isSilentSince(request),
      [Symbol.dispose]: () => void this.#open.delete(request),
    };
  }

  /** Puts a message at the end of the line for a kind of slot, and returns its wait. */
  joinLine(kind: 'doubtful' | 'trial'): number {
    const now = this.#runtime.monotonic();
    const at = Math.max(now + SLOW_MS, this.#lineEndsAt[kind] + LINE.spacingMs);
    this.#lineEndsAt[kind] = at;
    return Math.ceil(at / LINE.batchMs) * LINE.batchMs - now;
  }

  #isInDoubt(endpoint: string): boolean {
    return (
      !this.#answeredAt.has(endpoint) ||
      [...this.#open].some((one) => one.endpoint === endpoint && this.#isUnanswered(one))
    );
  }

  #isFull(kind: OpenRequest['kind']): boolean {
    return [...this.#open].filter((one) => one.kind === kind && !this.#isSlow(one)).length >= SLOTS;
  }

  #isUnanswered(request: OpenRequest): boolean {
    return this.#isSlow(request) && this.#isSilentSince(request);
  }

  #isSlow({ begunAt }: OpenRequest): boolean {
    return this.#runtime.monotonic() - begunAt >= SLOW_MS;
  }

  #isSilentSince({ endpoint, begunAt }: OpenRequest): boolean {
    return (this.#answeredAt.get(endpoint) ?? -Infinity) <= begunAt;
  }
}
