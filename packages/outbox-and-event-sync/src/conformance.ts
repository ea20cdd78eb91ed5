export * from '@quorate/brokers/conformance';
