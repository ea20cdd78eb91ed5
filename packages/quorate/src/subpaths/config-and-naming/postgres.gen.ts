// Written by scripts/subpaths.mjs.
export * from '@quorate/config-and-naming/postgres';
