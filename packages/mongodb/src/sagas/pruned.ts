// The latest end among the sagas that were pruned. It is kept among the gates, under a name that no definition can have.
import type { ClientSession, Collection } from 'mongodb';
import { isDuplicateKey } from '../errors.js';
import type { Access } from './access.js';
import { GATES } from './documents.js';

const MARK = { _id: '' };

/** `Store.markPruned`. */
export async function markPruned(access: Access, untilMs: number, session?: ClientSession): Promise<void> {
  const mark = (): Promise<unknown> =>
    access.run(session, (o) => marks(access).updateOne(MARK, { $max: { untilMs } }, { ...o, upsert: true }));
  await mark().catch((error: unknown) => {
    // Two upserts may both find nothing.
    if (session !== undefined || !isDuplicateKey(error)) throw error;
    return mark();
  });
}

/** The time of `markPruned`, or 0. */
export async function prunedMs(access: Access, session: ClientSession | undefined): Promise<number> {
  return (await access.run(session, (o) => marks(access).findOne(MARK, o)))?.untilMs ?? 0;
}

function marks(access: Access): Collection<{ _id: string; untilMs: number }> {
  return access.handle.collection(GATES);
}
