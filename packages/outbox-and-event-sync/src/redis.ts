export * from '@quorate/brokers/redis';
export * from '@quorate/outbox/redis';
