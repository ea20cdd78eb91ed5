// The latest end among the sagas that were pruned. It is kept among the gates, under a name that no definition can have.
import type { ClientSession, Collection } from 'mongodb';
import { isDuplicateKey } from '../errors.js';
import type { Access } from './access.js';
import { GATES } from './documents.js';

const MARK = { _id: '' };

/** `Store.markPruned`. */
export async function markPruned(access: Access, untilMs: number): Promise<void> {
  const mark = (): Promise<unknown> =>
    access.run(undefined, (o) =>
      marks(access).updateOne(MARK, { $max: { untilMs } }, { ...o, upsert: true }),
    );
  await mark().catch((error: unknown) => {
    // Two upserts may both find nothing.
    if (!isDuplicateKey(error)) throw error;
    return mark();
  });
}

/** The time of `markPruned`, or 0. */
export async function prunedMs(access: Access, session: ClientSession | undefined): Promise<number> {
  return (await access.run(session, (o) => marks(access).findOne(MARK, o)))?.untilMs ?? 0;
}

/** `Queues.markDeleted`. The time is kept in the definition's own gate. */
export async function markDeleted(
  access: Access,
  session: ClientSession,
  definition: string,
  untilMs: number,
): Promise<void> {
  await access.run(session, (o) =>
    marks(access).updateOne({ _id: definition }, { $max: { untilMs } }, { ...o, upsert: true }),
  );
}

/** These instances with their `prunedMs`. */
export async function withMarks<Instance extends { readonly definition: string }>(
  access: Access,
  session: ClientSession | undefined,
  instances: readonly Instance[],
): Promise<Instance[]> {
  const ids = [MARK._id, ...new Set(instances.map(({ definition }) => definition))];
  const found = await access.run(session, (o) =>
    marks(access)
      .find({ _id: { $in: ids } }, o)
      .toArray(),
  );
  const timeOf = (id: string): number => found.find(({ _id }) => _id === id)?.untilMs ?? 0;
  return instances.map((one) => ({ ...one, prunedMs: Math.max(timeOf(MARK._id), timeOf(one.definition)) }));
}

function marks(access: Access): Collection<{ _id: string; untilMs: number }> {
  return access.handle.collection(GATES);
}
