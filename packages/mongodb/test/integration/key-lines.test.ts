// @tier slow
import { createCoordinator } from '@quorate/tcc-saga';
import { afterAll, beforeAll } from 'vitest';
import { testKeyLines } from '../../../tcc-saga/test/integration/key-lines-kit.js';
import { type TestDatabase, testDatabase } from './server.js';

let site: TestDatabase;
beforeAll(async () => {
  site = await testDatabase({}, { timeoutMs: 120_000 });
});
afterAll(() => site[Symbol.asyncDispose]());

testKeyLines((options) => createCoordinator({ db: site.database, ...options }));
