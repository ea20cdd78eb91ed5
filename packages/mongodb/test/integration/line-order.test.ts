// @tier slow
import { createCoordinator } from '@quorate/tcc-saga';
import { afterAll, beforeAll } from 'vitest';
import { testLineOrder } from '../../../tcc-saga/test/integration/line-order-kit.js';
import { type TestDatabase, testDatabase } from './server.js';

let site: TestDatabase;
beforeAll(async () => {
  site = await testDatabase({}, { timeoutMs: 120_000 });
});
afterAll(() => site[Symbol.asyncDispose]());

testLineOrder((options) => createCoordinator({ db: site.database, ...options }));
