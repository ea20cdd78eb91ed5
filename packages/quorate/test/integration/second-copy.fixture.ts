// Bundled with all that it imports, this is a second copy of the toolkit, as a layer of a bundler makes one.
export { BranchRefused, defineSaga, saga, sharedQuorate } from 'quorate';
export { once } from 'quorate/distributed-lock/cron';
export { createMemoryMedium } from 'quorate/durable-log';
export { adoptTransaction } from 'quorate/sql';
export { pgDatabase } from 'quorate/sql/pg';
export { memoryStore } from 'quorate/tcc-saga';
