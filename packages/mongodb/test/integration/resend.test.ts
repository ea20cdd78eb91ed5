// @tier slow
import { afterAll, beforeAll } from 'vitest';
import { testResending } from '../../../tcc-saga/test/integration/resend-kit.js';
import { type TestDatabase, testDatabase } from './server.js';

let site: TestDatabase;
beforeAll(async () => {
  site = await testDatabase({}, { timeoutMs: 120_000 });
});
afterAll(() => site[Symbol.asyncDispose]());

testResending(() => site.database);
