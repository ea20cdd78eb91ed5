import type { ReplicaLog } from '../log/replica-log.js';

/**
 * Removes replaced entries once the log has twice `keepEntries` since its last compaction. It also removes the deletions up to
 * `reapable`, which every member has.
 */
export async function compactIfDue(log: ReplicaLog, keepEntries: number, reapable: number): Promise<void> {
  const { notes, last } = log;
  if (last.seq - notes.compacted <= 2 * keepEntries) return;
  const to = Math.min(notes.commit, last.seq - keepEntries);
  if (to > notes.compacted) await log.compact(to, Math.min(to, reapable));
}
