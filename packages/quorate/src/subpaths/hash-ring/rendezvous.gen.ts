// Written by scripts/subpaths.mjs.
export * from '@quorate/hash-ring/rendezvous';
