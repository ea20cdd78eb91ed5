// Written by scripts/subpaths.mjs.
export * from '@quorate/outbox-and-event-sync/sqs';
