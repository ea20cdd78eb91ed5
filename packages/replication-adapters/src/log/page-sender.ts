import { describeError, QuorateError, type Runtime } from '@quorate/runtime';
import type { Entry } from '../store.js';
import { bytesInMessage, readEntryRange } from './entry-range.js';
import type { ReplicaLog } from './replica-log.js';

const MIN_PAGE_BYTES = 32 * 1024;
const SHRINK_FACTOR = 4;
/** A doubled page has paid off if it has raised the member's pace by this factor. */
const GAIN_FACTOR = 1.5;
/** A failed read is forgotten after this many milliseconds, unless the member asks again and it fails again. */
const FAILURE_MS = 30_000;

interface PageLimit {
  readonly limit: number;
  /** If the limit was just doubled: the member's bytes per millisecond before that. */
  readonly paceBefore?: number;
}

interface SentPage extends PageLimit {
  readonly after: number;
  /** The number of entries that the member lacked when it asked. */
  readonly backlog: number;
  readonly bytes: number;
  readonly endsLog: boolean;
  readonly atMs: number;
}

/**
 * Reads the pages that members pull. A member that asks for a page again has missed it, perhaps on a slow line, so it gets
 * smaller pages until it has caught up. They grow again as far as they arrive in half of the member's deadline.
 *
 * The time until the next pull includes the member's commit, which a small page does not shorten. So pages also double while
 * the member's backlog does not shrink, and then for as long as that makes it faster.
 */
export class PageSender {
  readonly #sent = new Map<string, SentPage>();
  readonly #failures = new Map<string, { readonly error: unknown; readonly atMs: number }>();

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
    const backlog = this.log.last.seq - after;
    const next = this.#nextLimit(this.#sent.get(member), after, backlog);
    const range = await readEntryRange(this.log, after, Math.min(maxBytes, next.limit), recent).catch(
      (error: unknown) => {
        this.#failures.set(member, { error, atMs: this.runtime.monotonic() });
        throw error;
      },
    );
    this.#failures.delete(member);
    const bytes = range.entries.reduce((sum, entry) => sum + bytesInMessage(entry), 0);
    const endsLog = (range.entries.at(-1)?.seq ?? after) >= range.last;
    this.#sent.set(member, { after, backlog, bytes, endsLog, atMs: this.runtime.monotonic(), ...next });
    return range;
  }

  /** An error while the store fails to read what a member asks for. */
  shortfall(): Error | undefined {
    for (const [member, { error, atMs }] of this.#failures) {
      if (this.runtime.monotonic() - atMs > FAILURE_MS) continue;
      return new QuorateError(
        'REPLICAS_BEHIND',
        `${member} cannot catch up, because the store of this node fails to read its next entries: ${describeError(error)}`,
        { cause: error },
      );
    }
    return undefined;
  }

  #nextLimit(sent: SentPage | undefined, after: number, backlog: number): PageLimit {
    if (sent === undefined) return { limit: Infinity };
    const { bytes, limit, paceBefore = Infinity } = sent;
    if (after <= sent.after)
      return {
        limit: bytes > MIN_PAGE_BYTES ? Math.max(MIN_PAGE_BYTES, Math.floor(bytes / SHRINK_FACTOR)) : limit,
      };
    if (sent.endsLog) return { limit: Infinity };
    const pace = bytes / Math.max(1, this.runtime.monotonic() - sent.atMs);
    const fitting = Math.floor((pace * this.deadlineMs) / 2);
    if (backlog < sent.backlog && pace < GAIN_FACTOR * paceBefore) return { limit: Math.max(limit, fitting) };
    return { limit: Math.max(2 * limit, fitting), paceBefore: pace };
  }
}
