// Written by scripts/subpaths.mjs.
export * from '@quorate/brokers/kafka';
