// @tier slow
import { afterAll, beforeAll } from 'vitest';
import { testErasureRaces } from '../../../tcc-saga/test/integration/erasure-kit.js';
import { type TestDatabase, testDatabase } from './server.js';

let site: TestDatabase;
beforeAll(async () => {
  site = await testDatabase({}, { timeoutMs: 120_000 });
});
afterAll(() => site[Symbol.asyncDispose]());

testErasureRaces(() => site.database);
