export * from '@quorate/table-sync';
// The same class as in the root entry, so that a program can re-export both entries.
export { OutboxError } from '@quorate/outbox';
