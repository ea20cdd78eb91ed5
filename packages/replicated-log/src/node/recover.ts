import type { Index, LogStorage } from '@quorate/durable-log';
import { identifierOption, InvalidOptionError, randomId, systemRuntime } from '@quorate/runtime';
import type { NodeId } from '@quorate/transport';
import { encodeRecord, NO_RECORD, RECOVERED } from '../core/cluster-format.js';
import { encodeConfiguration, fromMembership } from '../core/membership.js';

/** The result of {@link recoverLog}. */
export interface Recovery {
  /** The only voter of the new log. */
  readonly id: NodeId;
  /** The last entry that was kept. Later entries of other members are lost. */
  readonly last: Index;
}

const BATCH_BYTES = 1_048_576;

/**
 * Makes one member's log the beginning of a new cluster, whose only voter is `id`: the way back when a majority is lost
 * for good. Works for every core, reads `from`, and writes to `to`, which must be empty. Closes both.
 *
 * **What may be lost:** every acknowledged write that this member does not have. Take the member with the latest log.
 * Entries that were never acknowledged become part of the log.
 *
 * **What you promise:** no other member of the old cluster runs again, or there are two clusters that both take writes.
 * The new one has an identity of its own. Give it another `group` too, and let
 * new nodes with new ids and empty storages join.
 */
export async function recoverLog(from: LogStorage, to: LogStorage, id: NodeId): Promise<Recovery> {
  try {
    const membership = encodeConfiguration(
      fromMembership({ voters: [identifierOption('id', id)], learners: [] }),
    );
    const { last } = await from.load();
    const target = await to.load();
    if (last === 0) throw new InvalidOptionError('from', 'an empty storage', 'the log of a member');
    if (target.last > 0 || target.state.length > 0)
      throw new InvalidOptionError('to', 'a storage with a log', 'an empty storage');
    const names = [`${RECOVERED}${randomId(systemRuntime).slice(0, 16)}`];
    await to.write(
      { state: encodeRecord({ ...NO_RECORD, names, isSettled: true }), entries: [] },
      { sync: true },
    );
    const snapshot = await from.openSnapshot();
    if (snapshot !== undefined) {
      const staged = await to.stageSnapshot({ ...snapshot.meta, membership }, snapshot.chunks());
      await staged.install();
    }
    for (let next = (snapshot?.meta.index ?? 0) + 1; next <= last;) {
      const entries = await from.read(next, last + 1, BATCH_BYTES);
      if (entries.some(({ kind, data }) => kind === 'command' && data.length === 0))
        throw new InvalidOptionError('from', 'the log of a witness', 'of a member that keeps the commands');
      const own = entries.map((entry) => (entry.kind === 'config' ? { ...entry, data: membership } : entry));
      await to.write({ entries: own }, { sync: true });
      next += entries.length;
    }
    return { id, last };
  } finally {
    await from.close();
    await to.close();
  }
}
