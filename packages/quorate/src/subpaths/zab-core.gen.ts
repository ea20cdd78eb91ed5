// Written by scripts/subpaths.mjs.
export * from '@quorate/zab-core';
