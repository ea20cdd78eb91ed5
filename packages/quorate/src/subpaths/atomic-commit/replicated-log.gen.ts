// Written by scripts/subpaths.mjs.
export * from '@quorate/atomic-commit/replicated-log';
