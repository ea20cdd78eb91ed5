// Written by scripts/subpaths.mjs.
export * from '@quorate/replication-adapters/s3';
