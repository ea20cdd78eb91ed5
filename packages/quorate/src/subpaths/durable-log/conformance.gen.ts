// Written by scripts/subpaths.mjs.
export * from '@quorate/durable-log/conformance';
