/** The ties between function sagas: a parent and its children, and a run and the one that goes on in its place. */
import { describeValue } from '@quorate/runtime/internal';
import type { SqlTransaction } from '@quorate/sql';
import type { SagaRecord, StepResult } from '../core/saga.js';
import { readMail, type StoredMessage } from '../stores/mail.js';
import type { BeginRow, Store, StoredInstance } from '../stores/store.js';

/** The id of the run that goes on in the place of this one. */
export function successorOf({ record }: Pick<StoredInstance, 'record'>): string | undefined {
  return (record as Partial<SagaRecord>).continuedAs;
}

/** The latest run of each of these sagas, by the given id. One that is gone is left out. */
export async function latestRuns(store: Store, ids: readonly string[]): Promise<Map<string, StoredInstance>> {
  const latest = new Map<string, StoredInstance>();
  for (let firstOf = new Map(ids.map((id) => [id, id])); firstOf.size > 0;) {
    const next = new Map<string, string>();
    for (const found of await store.find({ ids: [...firstOf.keys()], limit: firstOf.size })) {
      const [first, successor] = [firstOf.get(found.id) ?? found.id, successorOf(found)];
      if (successor === undefined) latest.set(first, found);
      else next.set(successor, first);
    }
    firstOf = next;
  }
  return latest;
}

/** The end of a child as the result of its parent's step. */
export function resultOfChild({ id, record }: StoredInstance): StepResult {
  const { status, reason, thrown, result } = record as SagaRecord;
  if (status === 'completed') return { outcome: 'succeeded', ...result };
  const error = `the child saga ${describeValue(id)} was compensated: ${thrown ?? String(reason)}`;
  return { outcome: 'refused', error, retryMs: 0 };
}

/** Cancels a child, unless it turns back already or has been asked to. Returns false if it took no message. */
export async function cancelChild(
  store: Store,
  child: StoredInstance,
  by: string,
  atMs: number,
): Promise<boolean> {
  if (child.record.reason !== undefined || readMail(child.mail).some(({ order }) => order?.type === 'cancel'))
    return true;
  const message: StoredMessage = { atMs, by, order: { type: 'cancel' } };
  return store.post(undefined, child.id, JSON.stringify(message));
}

/**
 * Begins the next run in the transaction that ends this one. It gets the signals that were not `taken`, and any cancellation. They
 * are read again here, where the row is locked and no more can come.
 */
export async function beginNextRun(
  store: Store,
  tx: SqlTransaction,
  id: string,
  next: BeginRow,
  taken: ReadonlySet<number>,
): Promise<void> {
  await store.beginIn(tx, next);
  const [ended] = await store.find({ ids: [id], limit: 1 }, tx);
  for (const [at, message] of readMail(ended?.mail ?? '').entries()) {
    const isOpen = message.signal === undefined ? message.order?.type === 'cancel' : !taken.has(at);
    if (isOpen) await store.post(tx, next.id, JSON.stringify(message));
  }
}
