export * from '@quorate/brokers/nats';
