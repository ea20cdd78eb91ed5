/**
 * Keeps a task from starting until a caller's transaction has ended. MongoDB has no shared lock, so a task has several slots. A holder
 * writes one of them, and a claim writes all, which conflicts with any holder. Both delete what they have written at once.
 */
import { STARVED_MS, type StoredInstance } from '@quorate/tcc-saga/internal';
import type { ClientSession } from 'mongodb';
import { NOW_MS } from '../expressions.js';
import type { Access } from './access.js';
import { type SagaDocument, several } from './documents.js';
import { SUBJECT, type Subject, withoutNote } from './notes.js';

/** Two holders that choose the same slot conflict, and the later one runs again with another. */
const SLOTS = Array.from({ length: 32 }, (_, slot) => slot);

let lastSlot: number | undefined;

/** Holds those of these tasks that have not ended, and are not starved. */
export async function hold(
  access: Access,
  session: ClientSession,
  tasks: readonly StoredInstance[],
): Promise<void> {
  const open = tasks.filter(({ endedMs }) => endedMs === undefined).map(({ id }) => id);
  // The mark spares the claims of all other tasks the slots. It commits alone, so that they see it.
  const found = await access.skippingLocked(open, async (own, ids) => {
    const filter = { ...several(ids), open: true };
    await access.updateAll(own, { ...filter, held: { $exists: false } }, { held: true });
    return access.read<Subject & { dueForMs: number }>(own, '_id_', [
      { $match: filter },
      { $project: { ...SUBJECT, dueForMs: { $toDouble: { $subtract: [NOW_MS, '$nextRunMs'] } } } },
    ]);
  });
  const marked = new Set(found.map(({ _id }) => _id));
  const held = await withoutNote(access, 'starved', found, ({ dueForMs }) => dueForMs >= STARVED_MS);
  lastSlot = ((lastSlot ?? Math.floor(access.options.runtime.random() * SLOTS.length)) + 1) % SLOTS.length;
  await writeSlots(
    access,
    session,
    held.map(({ _id }) => _id),
    [lastSlot],
  );
  // Either this transaction has written the others itself, or they have changed since its snapshot and it must run again.
  const others = open.filter((id) => !marked.has(id));
  if (others.length > 0)
    await access.updateAll(session, several(others), { locks: { $add: [{ $ifNull: ['$locks', 0] }, 1] } });
}

/** Fails with a write conflict if another transaction holds one of these tasks. */
export async function passHolds(
  access: Access,
  session: ClientSession,
  tasks: readonly Pick<SagaDocument, '_id' | 'held' | 'open'>[],
): Promise<void> {
  await writeSlots(
    access,
    session,
    tasks.filter(({ held, open }) => held && open).map(({ _id }) => _id),
    SLOTS,
  );
}

/** The slots lie before the progress of their task. */
async function writeSlots(
  access: Access,
  session: ClientSession,
  ids: readonly string[],
  slots: readonly number[],
): Promise<void> {
  if (ids.length === 0) return;
  const documents = ids.flatMap((saga) =>
    slots.map((slot) => ({ _id: { saga, page: -2 - slot }, saga, steps: '' })),
  );
  const written = { _id: { $in: documents.map(({ _id }) => _id) }, saga: { $in: ids } };
  await access.run(session, (o) => access.pages.insertMany(documents, o));
  await access.run(session, (o) => access.pages.deleteMany(written, { ...o, hint: '_id_' }));
}
