// Written by scripts/subpaths.mjs.
export * from '@quorate/atomic-commit/in-doubt';
