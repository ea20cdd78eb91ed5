import { ANSWER_OVERHEAD_BYTES, ENTRY_OVERHEAD_BYTES, type PullAnswer } from '../core/messages.js';
import { continues } from '../core/position.js';
import type { ReplicaLog } from './replica-log.js';
import type { Entry } from '../store.js';

/** An upper bound for the size of an entry in a message. */
export const bytesInMessage = ({ key, value }: Entry): number =>
  ENTRY_OVERHEAD_BYTES + Buffer.byteLength(key) + (value?.length ?? 0);

/**
 * Entries after `after` in a log, as many as fit into one message, and never a part of a transaction. If they are among the `recent` batches, the store is
 * not asked: with two replicas, that saves two of the five calls to stores for each batch.
 */
export async function readEntryRange(
  log: ReplicaLog,
  after: number,
  maxBytes: number,
  recent: readonly (readonly Entry[])[] = [],
): Promise<Omit<PullAnswer, 'commit'>> {
  const last = log.last.seq;
  const reapedBefore = log.notes.reaped;
  const most = maxBytes - ANSWER_OVERHEAD_BYTES;
  const entries: Entry[] = [];
  let bytes = 0;
  const first = after < log.notes.compacted ? -1 : recent.findIndex(([entry]) => entry?.seq === after + 1);
  let page = first === -1 ? await log.read(after, most) : recent.slice(first).flat();
  /** How many of the entries may be sent. Where the log is compacted, the receiver does not count as complete anyway. */
  let whole = 0;
  while (page.length > 0) {
    const before = entries.length;
    for (const entry of page) {
      bytes += bytesInMessage(entry);
      if (entry.seq > last || (bytes > most && whole > 0)) break;
      entries.push(entry);
      if (!continues(entry) || entry.seq < log.notes.compacted) whole = entries.length;
    }
    // A store may return fewer entries than fit.
    const end = whole === 0 && entries.length > before ? entries.at(-1) : undefined;
    page = end === undefined ? [] : await log.read(end.seq, most);
  }
  entries.length = whole;
  // Read after the entries, so that any gap in them is noted by now.
  const { compacted, reaped } = log.notes;
  // The entries may have a value whose tombstone was dropped during the read.
  if (reaped !== reapedBefore && after < reaped) return readEntryRange(log, after, maxBytes);
  return { last, compacted, reaped, entries };
}
