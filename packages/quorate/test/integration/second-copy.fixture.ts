// Bundled with all that it imports, this is a second copy of the toolkit, as a layer of a bundler makes one.
export { once } from '@quorate/distributed-lock/cron';
export { createMemoryMedium } from '@quorate/durable-log';
export { adoptTransaction } from '@quorate/sql';
export { pgDatabase } from '@quorate/sql/pg';
export { BranchRefused, defineSaga, memoryStore, saga } from '@quorate/tcc-saga';
export { sharedQuorate } from '../../src/shared-quorate.js';
