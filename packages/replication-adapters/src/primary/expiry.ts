import { errorCode } from '@quorate/runtime';
import type { Loop, Turn } from '@quorate/runtime/internal';
import { inBackground } from '../support/background.js';
import { expiryOf } from '../core/position.js';
import { isDue, type Transaction } from '../core/transactions.js';
import { ExpiryQueue } from '../data/expiry-queue.js';
import type { ReplicaLog } from '../log/replica-log.js';
import type { Entry } from '../store.js';
import type { Group } from './group.js';

/** Expires keys during one leadership. Only the primary's clock decides: it writes a deletion, which replicas copy. */
export class PrimaryExpiry {
  readonly #queue = new ExpiryQueue();
  readonly #loading: Loop | undefined;

  constructor(
    private readonly group: Group,
    private readonly log: ReplicaLog,
    private readonly write: (transaction: Transaction) => Promise<unknown>,
  ) {
    this.#queue.start(group, async (key) => {
      const entry = await log.get(key);
      if (!(await this.expire(entry))) this.#queue.checkBy(key, expiryOf(entry));
    });
    if (log.notes.extended === true)
      this.#loading = inBackground(group, {
        what: 'finding the keys that expire',
        turn: (turn) => this.#load(turn),
      });
  }

  /** Notes new entries. */
  stored(entries: readonly Entry[]): void {
    for (const entry of entries) this.#queue.set(entry.key, expiryOf(entry));
  }

  /** Whether the time of an entry has come. */
  isDue(entry: Entry | undefined): boolean {
    return isDue(expiryOf(entry), this.group.runtime.now());
  }

  /** Deletes the key of an entry that is due. Returns false if it is not; true if it is deleted or replaced now. */
  async expire(entry: Entry | undefined): Promise<boolean> {
    const atMs = expiryOf(entry);
    if (entry === undefined || atMs === undefined || !this.isDue(entry)) return false;
    const step = { key: entry.key, value: undefined, ifVersion: entry, expiry: { atMs } };
    await this.write({ steps: [step], ack: 'async' }).catch((error: unknown) => {
      if (errorCode(error) !== 'VERSION_CONFLICT') throw error;
    });
    return true;
  }

  stop(): void {
    void this.#loading?.stop(0);
    void this.#queue.stop();
  }

  /** Reads the entries of earlier primaries. Writes go on meanwhile. */
  async #load({ stopping, progress }: Turn): Promise<number> {
    const times = new Map<string, number>();
    const end = this.log.last.seq;
    let after = 0;
    while (after < end && !stopping.aborted) {
      const page = await this.log.pageAfter(after);
      for (const entry of page) {
        const atMs = expiryOf(entry);
        if (atMs === undefined) times.delete(entry.key);
        else times.set(entry.key, atMs);
      }
      after = page.at(-1)?.seq ?? end;
      progress();
    }
    for (const [key, atMs] of times) this.#queue.checkBy(key, atMs);
    return Infinity;
  }
}
