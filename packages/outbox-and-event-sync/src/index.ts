export * from '@quorate/brokers';
export * from '@quorate/outbox';
