/**
 * The coordinator's part in telling apart the sagas that have had one id.
 *
 * The store knows the latest end among the sagas that it has pruned. A saga whose id the user chose copies that time at its first
 * claim, and keeps it. Its calls carry the copy, and the time of its own begin. `core/call-identity.ts` compares them.
 *
 * ```text
 *  begin A ── end A ── prune ── begin B          A began before B's copy: B is a new incarnation
 *  prune ── backup ── begin A ── restore ── begin B      A began after it: B is A, begun again
 * ```
 *
 * The time is read after the insert, because only then is the id known to be free. It is stored with the saga's next write.
 */
import { type ClaimedInstance, type InstanceRecord, stateOf } from '../../stores/store.js';

/** The first record of a saga whose id an earlier saga may have had. */
export function withReusableId(record: InstanceRecord): InstanceRecord {
  return { ...record, prunedMs: null };
}

/** The instance with its copy of the time up to which the store has pruned. */
export function withIncarnation(instance: ClaimedInstance): ClaimedInstance {
  const { record, prunedMs = 0 } = instance;
  if (record.prunedMs !== null) return instance;
  return { ...instance, state: instance.state ?? stateOf(record), record: { ...record, prunedMs } };
}
