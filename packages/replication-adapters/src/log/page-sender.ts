import type { Runtime } from '@quorate/runtime';
import type { Entry } from '../store.js';
import { bytesInMessage, readEntryRange } from './entry-range.js';
import type { ReplicaLog } from './replica-log.js';

const MIN_PAGE_BYTES = 32 * 1024;
const SHRINK_FACTOR = 4;

interface SentPage {
  readonly after: number;
  readonly bytes: number;
  readonly limit: number;
  readonly endsLog: boolean;
  readonly atMs: number;
}

/**
 * Reads the pages that members pull. A member that asks for a page again has missed it, perhaps on a slow line, so it gets
 * smaller pages until it has caught up. They grow again as far as they arrive in half of the member's deadline.
 */
export class PageSender {
  readonly #sent = new Map<string, SentPage>();

  constructor(
    private readonly log: ReplicaLog,
    private readonly runtime: Runtime,
    private readonly deadlineMs: number,
  ) {}

  /** As {@link readEntryRange}. */
  async read(
    member: string,
    after: number,
    maxBytes: number,
    recent?: readonly (readonly Entry[])[],
  ): ReturnType<typeof readEntryRange> {
    const limit = this.#nextLimit(this.#sent.get(member), after);
    const range = await readEntryRange(this.log, after, Math.min(maxBytes, limit), recent);
    const bytes = range.entries.reduce((sum, entry) => sum + bytesInMessage(entry), 0);
    const endsLog = (range.entries.at(-1)?.seq ?? after) >= range.last;
    this.#sent.set(member, { after, bytes, limit, endsLog, atMs: this.runtime.monotonic() });
    return range;
  }

  #nextLimit(sent: SentPage | undefined, after: number): number {
    if (sent === undefined) return Infinity;
    const { bytes, limit } = sent;
    if (after <= sent.after)
      return bytes > MIN_PAGE_BYTES ? Math.max(MIN_PAGE_BYTES, Math.floor(bytes / SHRINK_FACTOR)) : limit;
    if (sent.endsLog) return Infinity;
    const bytesPerMs = bytes / Math.max(1, this.runtime.monotonic() - sent.atMs);
    return Math.max(limit, Math.floor((bytesPerMs * this.deadlineMs) / 2));
  }
}
