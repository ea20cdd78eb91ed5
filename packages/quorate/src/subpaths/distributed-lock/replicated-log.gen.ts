// Written by scripts/subpaths.mjs.
export * from '@quorate/distributed-lock/replicated-log';
