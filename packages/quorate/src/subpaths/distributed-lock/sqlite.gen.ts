// Written by scripts/subpaths.mjs.
export * from '@quorate/distributed-lock/sqlite';
