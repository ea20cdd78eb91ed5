// Written by scripts/subpaths.mjs.
export * from '@quorate/transport/worker';
