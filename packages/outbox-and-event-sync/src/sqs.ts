export * from '@quorate/brokers/sqs';
