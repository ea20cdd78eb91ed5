export * from '@quorate/brokers/bullmq';
