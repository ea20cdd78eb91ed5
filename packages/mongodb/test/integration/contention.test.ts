// @tier slow
import { createCoordinator } from '@quorate/tcc-saga';
import type { ClientSession } from 'mongodb';
import { afterAll, beforeAll } from 'vitest';
import { testContention } from '../../../tcc-saga/test/integration/contention-kit.js';
import { nowPlus } from '../../src/expressions.js';
import { type TestDatabase, testDatabase } from './server.js';

let site: TestDatabase;
beforeAll(async () => {
  site = await testDatabase({}, { timeoutMs: 120_000 });
});
afterAll(() => site[Symbol.asyncDispose]());

testContention<ClientSession>({
  open: (options) => createCoordinator({ db: site.database, ...options }),
  expire: (_id, agoMs = 0) =>
    site.db
      .collection<{ _id: string }>('quorate_saga')
      .updateOne({ _id }, [{ $set: { nextRunMs: nowPlus(-agoMs) } }]),
  locks: {
    transaction: (work) => site.database.transaction(work),
    expireNotes: () =>
      site.db.collection('quorate_saga_gate').updateMany({ report: '[]' }, { $set: { expiresAt: 0 } }),
  },
});
