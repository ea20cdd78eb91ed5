// Written by scripts/subpaths.mjs.
export * from '@quorate/table-sync/cli';
