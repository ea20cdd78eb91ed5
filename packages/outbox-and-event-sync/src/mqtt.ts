export * from '@quorate/brokers/mqtt';
