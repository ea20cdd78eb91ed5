/** Turns whatever is to be backed up into a store, and tells how far that store can be trusted. */
import type { GroupMember, ReplicaStore } from '@quorate/replication-adapters';
import type { Runtime } from '@quorate/runtime';
import { ensureOrigin } from '../consensus/log-origin.js';
import type { Position } from '../core/position.js';
import { boundedStore } from '../stores/bounded-store.js';
import {
  isLog,
  type Log,
  type LogState,
  type NodeData,
  recordParent,
  stateOf,
  storeOfLog,
} from './consensus.js';
import { type GroupSource, GROUP_SOURCE, isNode } from '../history/group-source.js';
import type { Predecessors } from './increment.js';
import { storeOfMerged } from './merged.js';
import { pacedStore } from './pacing.js';
import type { BackupStorage } from './storage.js';

/** A node that `replicate` returned, which stands for its whole group; or a node's `store` or `log`. */
export type BackupSource = GroupMember | NodeData;

/** The longest wait for the members of a group, in milliseconds. */
const GROUP_WAIT_MS = 30_000;

/** The data for one attempt at a backup. */
export interface Subject {
  /** `store`: a store that its group has not confirmed. The others are those of a {@link GroupSource}. */
  readonly kind: 'store' | GroupSource['kind'];
  readonly store: ReplicaStore;
  readonly copyName?: string | undefined;
  /** The state of the replicated log from which `store` was made. */
  readonly log?: LogState & { readonly recordParent: (parent: string) => Promise<void> };
  readonly confirm?: (end: Position) => Promise<boolean>;
}

/** Asks a node's group for its data, or takes a store as it is. */
export async function subjectOf(
  source: BackupSource,
  storage: BackupStorage,
  predecessors: Predecessors,
  {
    runtime,
    timeoutMs,
    signal,
  }: { readonly runtime: Runtime; readonly timeoutMs: number; readonly signal?: AbortSignal | undefined },
): Promise<Subject> {
  const limits = { timeoutMs: Math.min(timeoutMs, GROUP_WAIT_MS), ...(signal && { signal }) };
  const guarded = (store: ReplicaStore): ReplicaStore =>
    pacedStore(boundedStore(store, runtime, timeoutMs), runtime);
  const subjectOfLog = async (log: Log, state: LogState): Promise<Subject> => ({
    kind: 'log',
    log: { ...state, recordParent: (parent) => recordParent(log, parent, limits) },
    store: await storeOfLog(state, runtime, storage, predecessors),
  });
  if (!isNode(source)) {
    const data = source as NodeData;
    if (isLog(data)) {
      await ensureOrigin(data, runtime, () => limits);
      return subjectOfLog(data, await stateOf(data, runtime, limits));
    }
    return { kind: 'store', store: guarded(data), copyName: data.copyName };
  }
  const found = await source[GROUP_SOURCE](limits);
  if (found.kind === 'log')
    return subjectOfLog(found.log, await stateOf(found.log, runtime, { level: 'stale' }));
  const { copyName } = found.store;
  if (found.kind === 'merged copies')
    return { kind: found.kind, store: await storeOfMerged(found, runtime, storage, predecessors), copyName };
  const store = guarded(found.store);
  return { kind: found.kind, store, copyName, confirm: (end) => found.confirm(end) };
}
