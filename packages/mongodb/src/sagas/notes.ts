// Short-lived facts about sagas that other transactions lock or hold. A note reads as the report of a worker without queues.
import { hash } from 'node:crypto';
import type { HeldInstance } from '@quorate/tcc-saga/internal';
import type { Collection } from 'mongodb';
import { NOW_MS, nowPlus } from '../expressions.js';
import { REPORT_PREFIX } from '../worker-reports.js';
import type { Access } from './access.js';
import { GATES, type SagaDocument, several } from './documents.js';

/** `lease`: the lease of this claim lasts as long as the note. `starved`: begins no longer hold this task. */
type NoteKind = 'lease' | 'starved';

/** The fields that a note depends on. */
export type Subject = Pick<SagaDocument, '_id' | 'createdMs' | 'fence'>;
export const SUBJECT = { createdMs: 1, fence: 1 };

const PREFIX = `${REPORT_PREFIX}note`;

export function noteKey(kind: NoteKind, { _id, createdMs, fence }: Subject): string {
  return `${PREFIX} ${kind} ${hash('sha256', [_id, createdMs, fence].join(' '))}`;
}

/** Those of these sagas that have no such note. It reads outside of any transaction, whose snapshot may be older than the note. */
export async function withoutNote<Saga extends Subject>(
  access: Access,
  kind: NoteKind,
  sagas: readonly Saga[],
  mayHaveOne: (saga: Saga) => boolean,
): Promise<readonly Saga[]> {
  const keys = sagas.filter(mayHaveOne).map((saga) => noteKey(kind, saga));
  if (keys.length === 0) return sagas;
  const filter = { _id: { $in: keys }, $expr: { $gt: ['$expiresAt', NOW_MS] } };
  const found = await access.run(undefined, (o) => notes(access).find(filter, o).toArray());
  const noted = new Set(found.map(({ _id }) => _id));
  return sagas.filter((saga) => !noted.has(noteKey(kind, saga)));
}

/** Stores notes, and deletes those that have expired. */
export async function writeNotes(access: Access, keys: readonly string[], forMs: number): Promise<void> {
  const update = [{ $set: { report: '[]', expiresAt: { $max: ['$expiresAt', nowPlus(forMs)] } } }];
  const writes = keys.map((_id) => ({ updateOne: { filter: { _id }, update, upsert: true } }));
  const expired = { _id: { $gt: `${PREFIX} `, $lt: `${PREFIX}!` }, $expr: { $lt: ['$expiresAt', NOW_MS] } };
  await access.run(undefined, (o) =>
    notes(access).bulkWrite([...writes, { deleteMany: { filter: expired } }], o),
  );
}

/** `Store.extendLocked`. */
export async function extendLocked(
  access: Access,
  held: readonly HeldInstance[],
  owner: string,
  leaseMs: number,
): Promise<string[]> {
  const fences = new Map(held.map(({ id, fence }) => [id, fence]));
  const free = await access.skippingLocked([...fences.keys()], async (session, ids) => {
    await access.updateAll(
      session,
      { ...several(ids), owner },
      { locks: { $add: [{ $ifNull: ['$locks', 0] }, 1] } },
    );
    return ids;
  });
  for (const id of free) fences.delete(id);
  const found = await access.read<Subject>(undefined, '_id_', [
    { $match: { ...several([...fences.keys()]), owner } },
    { $project: SUBJECT },
  ]);
  const locked = found.filter(({ _id, fence }) => fences.get(_id) === fence);
  if (locked.length > 0)
    await writeNotes(
      access,
      locked.map((saga) => noteKey('lease', saga)),
      leaseMs,
    );
  return locked.map(({ _id }) => _id);
}

function notes(access: Access): Collection<{ _id: string }> {
  return access.handle.collection(GATES);
}
