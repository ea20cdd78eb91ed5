export * from '@quorate/brokers/rabbitmq';
