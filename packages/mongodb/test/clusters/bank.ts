// A bank of sagas, and its audit in plain queries.
import {
  BranchRefused,
  type Coordinator,
  createCoordinator,
  defineSaga,
  type FunctionSaga,
  type SagaContext,
} from '@quorate/tcc-saga';
import type { ClientSession, Db } from 'mongodb';
import { expect } from 'vitest';
import type { MongoDatabase } from '../../src/index.js';

interface Posting {
  transfer: string;
  amount: number;
}

const QUICK = { leaseMs: 4_000, timeoutMs: 4_000, pollMs: 200, onError: (): void => undefined };

/** A transfer of an amount that five divides is refused after its debit. */
export function openBank(
  database: MongoDatabase,
  options: Partial<typeof QUICK> = QUICK,
): {
  coordinator: Coordinator<ClientSession>;
  transfer: FunctionSaga<number>;
} {
  const postings = database.db.collection<Posting>('postings');
  const patient = { retry: { attempts: 99, compensationAttempts: 99 } };
  const transfer = defineSaga(
    'transfer',
    async (s: SagaContext<number, Record<string, unknown>, ClientSession>, amount) => {
      const post =
        (sign: number) =>
        async (session: ClientSession): Promise<string> => {
          await postings.insertOne({ transfer: s.id, amount: sign * amount }, { session });
          // Enough to fill a page.
          return 'x'.repeat(1_200);
        };
      await s.transaction('debit', { run: post(-1), compensate: post(1), ...patient });
      if (amount % 5 === 0) throw new BranchRefused('no');
      await s.transaction('credit', { run: post(1), ...patient });
    },
  );
  return { coordinator: createCoordinator({ db: database, definitions: [transfer], ...options }), transfer };
}

/** Each transfer has exactly one debit, and one credit or refund. */
export async function audit(db: Db, amounts: ReadonlyMap<string, number>): Promise<void> {
  const found = await db
    .collection<Posting>('postings')
    .find({}, { readConcern: { level: 'majority' } })
    .toArray();
  const expected = [...amounts].flatMap(([id, amount]) => [
    `${id} ${String(-amount)}`,
    `${id} ${String(amount)}`,
  ]);
  expect(found.map(({ transfer, amount }) => `${transfer} ${String(amount)}`).sort()).toEqual(
    expected.sort(),
  );
}
