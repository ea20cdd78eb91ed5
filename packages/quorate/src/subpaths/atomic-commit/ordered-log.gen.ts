// Written by scripts/subpaths.mjs.
export * from '@quorate/atomic-commit/ordered-log';
