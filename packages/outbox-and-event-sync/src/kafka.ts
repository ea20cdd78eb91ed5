export * from '@quorate/brokers/kafka';
