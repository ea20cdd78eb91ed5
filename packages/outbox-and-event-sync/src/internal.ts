export * from '@quorate/outbox/internal';
