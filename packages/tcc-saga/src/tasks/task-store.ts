/** The queues of a store, and the writes that several calls on tasks share. */
import { InvalidOptionError } from '@quorate/runtime';
import type { SagaRecord } from '../core/saga.js';
import { TASK_FILTERS } from '../operations/task-status.js';
import { type Identity, identityOf } from '../stores/identity.js';
import type { StoredMessage } from '../stores/mail.js';
import type { Queues } from '../stores/queues.js';
import type { AnyStore, BeginRow, StoredInstance, Transaction } from '../stores/store.js';
import {
  byPosition,
  inBatches,
  type LockMode,
  type PlacedTask,
  type QueuesWithTable,
  type Replacement,
  type TaskTable,
} from '../stores/task-table.js';

/** A row to write, with the locked task that it replaces, if there is one. */
export interface TaskWrite {
  readonly row: BeginRow;
  readonly twin: StoredInstance | undefined;
}

/** Throws if the store is too old to have queues. */
export function assertQueues(
  store: AnyStore,
): asserts store is AnyStore & Required<Pick<AnyStore, 'queues'>> {
  if (store.queues === undefined) throw outdated();
}

/** The queues of a store. */
export function queuesOf(store: AnyStore): QueuesWithTable<Transaction> {
  assertQueues(store);
  const { queues } = store;
  return 'table' in queues
    ? (queues as QueuesWithTable<Transaction>)
    : { ...queues, table: earlierTable(store, queues) };
}

/** Runs `work` in the caller's transaction, or else in a new one. */
export function within<T>(
  store: AnyStore,
  callers: Transaction | undefined,
  work: (tx: Transaction) => Promise<T>,
): Promise<T> {
  const queues = queuesOf(store);
  return callers === undefined || queues.table.ignoresTransactions ? queues.transaction(work) : work(callers);
}

/** `TaskTable.lock` for any number of ids. The tasks come without their inputs and results. */
export async function lockTasks(
  store: AnyStore,
  tx: Transaction,
  ids: readonly string[],
  mode: LockMode,
): Promise<StoredInstance[]> {
  const found: StoredInstance[] = [];
  for (const batch of inBatches(ids))
    found.push(...(await queuesOf(store).table.lock(tx, batch, mode, 'values')));
  return found;
}

/** A task that `tx` has locked for a change, with its input. */
export async function withInput(
  store: AnyStore,
  tx: Transaction,
  task: StoredInstance,
): Promise<StoredInstance> {
  const [{ input }] = (await queuesOf(store).table.lock(tx, [task.id], 'change')) as [StoredInstance];
  return { ...task, input };
}

/** Posts a worker's own message to an instance, unless another one has taken its id. */
export async function postTo(store: AnyStore, { id, mark }: Identity, message: StoredMessage): Promise<void> {
  const text = JSON.stringify(message);
  if (mark === '' || store.queues === undefined) await store.post(undefined, id, text);
  else
    await store.queues.transaction(async (tx) => {
      const [found] = await lockTasks(store, tx, [id], 'change');
      if (found !== undefined && identityOf(found).mark === mark) await store.post(tx, id, text);
    });
}

/** Writes rows of one definition in their order, and returns their ids. It leaves out a row without a twin whose id is not free. */
export async function writeTasks(
  store: AnyStore,
  tx: Transaction,
  writes: readonly TaskWrite[],
): Promise<string[]> {
  const queues = queuesOf(store);
  const [{ table }, written]: [typeof queues, string[]] = [queues, []];
  for (const batch of inBatches(writes, ({ row }) => row)) {
    const replacements = batch.filter((write): write is Replacement => write.twin !== undefined);
    if (replacements.length > 0)
      await (table.rowLocks?.overwrite(tx, replacements) ??
        table.delete(
          tx,
          replacements.map(({ twin }) => twin),
        ));
    const rows = batch
      .filter(({ twin }) => twin === undefined || table.rowLocks === undefined)
      .map(({ row }) => row);
    const inserted = new Set(rows.length === 0 ? [] : await queues.beginAll(tx, rows));
    // `beginAll` may leave out a row with a dedupe key.
    for (const { row } of replacements) {
      if (table.rowLocks === undefined && !inserted.has(row.id)) await store.beginIn(tx, row);
      inserted.add(row.id);
    }
    written.push(...inserted);
  }
  return written;
}

/** The table of a database that `@quorate/mongodb` 1.1 has made. It serves the calls of that release. */
function earlierTable(store: AnyStore, queues: Queues<Transaction>): TaskTable<Transaction> {
  return {
    lock: (tx, ids) => store.find({ ids, limit: ids.length }, tx),
    pages: (_tx, id, count) => store.pages(id, count),
    async delete(tx, tasks) {
      for (const { id, definition, record, endedMs } of tasks)
        await (endedMs === undefined
          ? queues.deleteWaiting?.(tx, definition, [id])
          : queues.deleteEnded(tx, id, (record as SagaRecord).seed ?? ''));
    },
    async list({ definition, statuses, labels = {}, limit, ...later }) {
      if (later.isNewestFirst || (later.after ?? later.ids ?? later.olderThanMs) !== undefined)
        throw outdated();
      const found = new Map<string, PlacedTask>();
      for (const status of statuses)
        for (const task of await store.find({
          ...TASK_FILTERS[status],
          definition,
          labels,
          limit,
          mailIf: false,
        }))
          found.set(task.id, { ...task, position: [task.createdMs, 0, task.id] });
      return [...found.values()].sort((a, b) => byPosition(a.position, b.position)).slice(0, limit);
    },
    count: () => Promise.reject(outdated()),
  };
}

/** The refusal of a call that the store is too old for. */
export function outdated(): Error {
  return new InvalidOptionError(
    'db',
    'a database of an earlier version',
    'made by a later @quorate/mongodb; update it',
  );
}
