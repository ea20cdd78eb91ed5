/** Inserts the first row of an instance. If this process has a free slot, the insert is also its first claim. */
import type { Dialect, SqlTransaction } from '@quorate/sql';
import type { BeginResult } from '../contract.js';
import { SagaConflictError } from '../../errors.js';
import { mayBeTaken } from '../../stores/queues.js';
import type { BeginRow, ClaimedInstance } from '../../stores/store.js';
import type { Worker } from '../worker/worker.js';
import type { RunHost } from '../host/run-host.js';

/** The parts of a coordinator that an insert needs. */
export interface InsertHost extends Pick<
  RunHost,
  'store' | 'runtime' | 'owner' | 'leaseMs' | 'definitionOf' | 'begun' | 'notifications'
> {
  readonly worker: Worker;
}

/** Begins an instance, or finds the one that has its id or dedupe key. */
export async function beginOnce(
  host: InsertHost,
  row: Omit<BeginRow, 'lease'>,
  tx: SqlTransaction<Dialect> | undefined,
): Promise<BeginResult> {
  for (;;) {
    const created = tx === undefined ? await insert(host, row) : await enlist(host, row, tx);
    if (created) return { id: row.id, created };
    const existing = await host.store.findBegun(tx, row);
    // Undefined when the one that stood in the way was pruned between the two statements.
    if (existing === undefined) continue;
    await host.store.confirm?.(tx);
    if (existing.definition === row.definition) return { id: existing.id, created };
    throw new SagaConflictError(row.id, row.definition, existing.definition);
  }
}

/** Inserts the row outside of any transaction. Returns false if its id or dedupe key is taken. */
export async function insert(host: InsertHost, row: Omit<BeginRow, 'lease'>): Promise<boolean> {
  const sentAt = host.runtime.monotonic();
  const startsHere = row.delayMs === 0 && host.definitionOf(row.definition, row.version) !== undefined;
  // Only a claim knows whether a task is paused, and whether a more urgent one is waiting.
  const lease =
    startsHere && row.record.task !== true && host.worker.reserve(row.definition)
      ? { owner: host.owner, leaseMs: host.leaseMs }
      : undefined;
  let nowMs: number | undefined;
  try {
    const leased = { ...row, lease };
    const inBatch =
      row.record.labels === undefined
        ? host.store[mayBeTaken(row) ? 'beginNamed' : 'begin']?.(leased)
        : undefined;
    nowMs = await (inBatch ?? host.store.beginIn(undefined, leased));
    if (nowMs !== undefined) host.begun(row);
    return nowMs !== undefined;
  } finally {
    const { server, prunedMs } = host.store;
    const claimed = nowMs === undefined ? undefined : { ...claimedBy(row, nowMs), server, prunedMs };
    if (lease !== undefined) await host.worker.unreserve(row.definition, claimed, sentAt);
    else if (claimed !== undefined && startsHere) host.worker.wake();
    if (lease === undefined && claimed !== undefined && row.delayMs === 0) host.notifications.due();
    host.worker.stayAwake();
  }
}

async function enlist(
  host: InsertHost,
  row: Omit<BeginRow, 'lease'>,
  tx: SqlTransaction<Dialect>,
): Promise<boolean> {
  const created = (await host.store.beginIn(tx, { ...row, lease: undefined })) !== undefined;
  if (created) {
    host.begun(row);
    host.worker.expect();
    if (row.delayMs === 0) host.notifications.due(tx);
  }
  return created;
}

/** An instance that was inserted with its first claim made. */
function claimedBy(row: Omit<BeginRow, 'lease'>, nowMs: number): ClaimedInstance {
  const { id, definition, version, shape, record } = row;
  const input = JSON.parse(row.input) as unknown;
  const claim = { fence: 1, attempts: 1, nowMs, remainingMs: row.deadlineMs, mail: '', mailCount: 0 };
  return { id, definition, version, shape, record, input, createdMs: nowMs, ...claim };
}
