// Written by scripts/subpaths.mjs.
export * from '@quorate/raft-core';
