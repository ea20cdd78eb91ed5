export * from '@quorate/outbox/testing';
