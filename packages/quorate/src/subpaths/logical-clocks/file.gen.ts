// Written by scripts/subpaths.mjs.
export * from '@quorate/logical-clocks/file';
