/** Turns whatever is to be backed up into a store, and tells how far that store can be trusted. */
import type { KvReadOptions } from '@quorate/replicated-log/kv';
import type { GroupMember, ReplicaStore } from '@quorate/replication-adapters';
import type { Runtime } from '@quorate/runtime';
import { readOrigin } from '../consensus/log-origin.js';
import type { Position } from '../core/position.js';
import { boundedStore } from '../stores/bounded-store.js';
import { isLog, type NodeData, snapshotOf } from './consensus.js';
import { type GroupSource, GROUP_SOURCE, isNode } from './group-source.js';
import { storeOfMerged } from './merged.js';
import type { Saved } from './series.js';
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
  /** The origin of a replicated log. A store has it in its notes. */
  readonly origin?: string | undefined;
  readonly confirm?: (end: Position) => Promise<boolean>;
}

/** Asks a node's group for its data, or takes a store as it is. `last` is the backup that the result should continue. */
export async function subjectOf(
  source: BackupSource,
  storage: BackupStorage,
  last: Saved | undefined,
  {
    runtime,
    timeoutMs,
    signal,
  }: { readonly runtime: Runtime; readonly timeoutMs: number; readonly signal?: AbortSignal | undefined },
): Promise<Subject> {
  const limits = { timeoutMs: Math.min(timeoutMs, GROUP_WAIT_MS), ...(signal && { signal }) };
  if (!isNode(source)) {
    const data = source as NodeData;
    if (isLog(data)) return subjectOfLog(data, runtime, limits);
    return { kind: 'store', store: boundedStore(data, runtime, timeoutMs), copyName: data.copyName };
  }
  const found = await source[GROUP_SOURCE](limits);
  if (found.kind === 'log') return subjectOfLog(found.log, runtime, { level: 'stale' });
  const { copyName } = found.store;
  if (found.kind === 'merged copies')
    return { kind: found.kind, store: await storeOfMerged(found, storage, last), copyName };
  const store = boundedStore(found.store, runtime, timeoutMs);
  return { kind: found.kind, store, copyName, confirm: (end) => found.confirm(end) };
}

async function subjectOfLog(
  log: Exclude<NodeData, ReplicaStore>,
  runtime: Runtime,
  options: KvReadOptions,
): Promise<Subject> {
  const store = await snapshotOf(log, () => runtime.now(), options);
  return { kind: 'log', store, origin: await readOrigin(log, { level: 'stale' }) };
}
