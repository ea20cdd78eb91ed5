// The barrier on MongoDB, as users call it.
import type { Session } from '@quorate/outbox';
import type { BarrierCall, BarrierResult, CancelBarrierResult, IdentifiedCall } from '@quorate/tcc-saga';
import { guard } from '@quorate/tcc-saga/internal';
import type { MongoDatabase } from '../database.js';
import { handleOf } from '../handle.js';
import { OpenTransaction } from '../open-transaction.js';
import { barrierOf } from './barrier-rows.js';

/**
 * Runs `work` inside the transaction of `session` at most once per (gid, branch, op, seq), with the outcomes of `barrier` of
 * `@quorate/tcc-saga`. Of two calls of one branch that overlap, one meets a write conflict: run its transaction again, as
 * `withTransaction` does by itself. Let errors of this function end the transaction.
 * @throws SuspendedError for a try or run after its cancel or compensation
 */
export function mongoBarrier<T>(
  db: MongoDatabase<Session>,
  session: Session,
  call: BarrierCall<'try' | 'confirm' | 'run'> | IdentifiedCall<'try' | 'confirm' | 'run'>,
  work: () => T | PromiseLike<T>,
): Promise<BarrierResult<T>>;
export function mongoBarrier<T>(
  db: MongoDatabase<Session>,
  session: Session,
  call: BarrierCall | IdentifiedCall,
  work: () => T | PromiseLike<T>,
): Promise<CancelBarrierResult<T>>;
export async function mongoBarrier<T>(
  db: MongoDatabase<Session>,
  session: Session,
  call: BarrierCall | IdentifiedCall,
  work: () => T | PromiseLike<T>,
): Promise<CancelBarrierResult<T>> {
  const handle = handleOf(db);
  return guard(barrierOf(handle), OpenTransaction.of(handle.sessionOf(session, 'mongoBarrier')), call, () =>
    work(),
  );
}
