// Written by scripts/subpaths.mjs.
export * from '@quorate/replicated-log/lock';
