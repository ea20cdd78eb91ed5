// Draws the changes of the load.
import { seededRandom } from '@quorate/runtime';
import type { Change } from './node/protocol.js';

/** Every key with this prefix expires within a few seconds. */
export const SHORT_LIVED = 'code/';
export const SESSIONS = 'session/';

const BUSY_KEYS = 300;
const OPEN_SESSIONS = 400;
const OFFERS = 100;
const YEAR_MS = 365 * 86_400_000;

export class Changes {
  readonly #random: () => number;
  readonly #sessions: string[] = [];
  #values = 0;

  constructor(seed: number) {
    this.#random = seededRandom(seed);
  }

  write(key: string, bytes = 20): Change {
    return { key, value: ++this.#values, bytes };
  }

  /** Most changes go to a few busy keys, so that the log grows quickly and the content stays small. */
  next(): Change {
    const percent = this.#below(100);
    if (percent < 8) return this.#ofSession();
    if (percent < 9)
      return { ...this.write(`${SHORT_LIVED}${this.#below(1_000)}`), ttlMs: 200 + this.#below(1_000) };
    if (percent < 10) return { ...this.write(`offer/${this.#below(OFFERS)}`), ttlMs: YEAR_MS };
    if (percent < 11) return this.write(`offer/${this.#below(OFFERS)}`);
    const key = `visits/${this.#below(BUSY_KEYS)}`;
    return percent < 20 ? { key } : this.write(key);
  }

  prefix(): string {
    return [SESSIONS, SESSIONS, 'visits/', 'offer/', SHORT_LIVED][this.#below(5)] ?? '';
  }

  /** A session lasts for thousands of changes. Its key is never used again, so no later write hides a lost deletion. */
  #ofSession(): Change {
    const slot = this.#below(OPEN_SESSIONS);
    const key = this.#sessions[slot] ?? '';
    if (key === '') return this.write((this.#sessions[slot] = `${SESSIONS}${slot}/${this.#values}`));
    if (this.#below(2) === 0) return this.write(key);
    this.#sessions[slot] = '';
    return { key };
  }

  #below(limit: number): number {
    return Math.floor(this.#random() * limit);
  }
}
