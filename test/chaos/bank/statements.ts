// The bank prints statements with tasks. Both servers ask for the same few statements at once, and the newest wish counts.
import * as toolkit from 'quorate';
import type { Books, Transaction } from './books.js';
import { sleep, witness } from './process.js';
import { PRINTERS, trueTimeUs } from './protocol.js';

interface Wish {
  readonly id: string;
  readonly printer: number;
  readonly dueUs: number;
}

const DAY_MS = 86_400_000;
/** An id is used for so long. Later wishes would hide the loss of an earlier one. */
const ID_US = 6_000_000;

/** Adds the task to an instance that `works`, and returns the request for a statement. */
export function openStatements(
  q: toolkit.Quorate,
  books: Books,
  { works, random, nextId }: { works: boolean; random: () => number; nextId: () => string },
): () => Promise<void> {
  const below = (limit: number): number => Math.floor(random() * limit);

  async function print(wish: Wish, { id, attempt, signal }: toolkit.TaskContext): Promise<void> {
    const [fromUs, lastsMs] = [trueTimeUs(), below(2_500)];
    try {
      if (random() < 0.05) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, lastsMs);
      else await sleep(lastsMs, undefined, { signal });
    } finally {
      // An attempt does not get longer because its process is frozen.
      const toUs = Math.min(trueTimeUs(), fromUs + 1_000 * lastsMs);
      witness('print_run', {
        task_id: id,
        printer: wish.printer,
        due_us: wish.dueUs,
        from_us: fromUs,
        to_us: toUs,
      });
    }
    if (attempt < 3 && random() < 0.3) throw new Error('the paper has jammed');
  }
  const end =
    (status: string) =>
    (tx: Transaction, { input }: { input: Wish }) =>
      books.insert(tx, 'printed', { id: input.id, status });
  const statement = toolkit.declareTask<Wish>('statement');
  if (works)
    q.coordinator.register(
      toolkit.defineTask(statement, print, {
        concurrency: { limit: 1, key: ({ input }) => String(input.printer) },
        onCompleted: end('completed'),
        onCompensated: end('failed or cancelled'),
      }),
    );

  return async () => {
    const id = `statement/${Math.floor(trueTimeUs() / ID_US)}/${below(3)}`;
    const delayMs = [0, 0, 0, below(5_000), DAY_MS][below(5)] ?? 0;
    const input = { id: nextId(), printer: below(PRINTERS), dueUs: trueTimeUs() + 1_000 * delayMs };
    await q.db.transaction(async (tx) => {
      if (random() < 0.2) await q.task(statement).remove(id, { tx });
      await q.task(statement).begin({ id, input, delayMs, replace: true, tx });
      // The task is locked by now, so these rows have the order of its inputs.
      await books.insert(tx, 'wish', { id: input.id, task_id: id, is_due: Number(delayMs < DAY_MS) });
      await sleep(below(400));
    });
  };
}
