export * from '@quorate/brokers/postgres';
