/** The frameworks, each with the newest clients of brokers that it accepts. */
export const PEERS = {
  moleculer: { moleculer: '0.15.2', amqplib: '0.10.9', ioredis: '5.11.1', mqtt: '5.18.1', nats: '2.29.3' },
  nest: {
    '@nats-io/transport-node': '3.5.0',
    '@nestjs/common': '12.9.0',
    '@nestjs/core': '12.9.0',
    '@nestjs/microservices': '12.9.0',
    'amqp-connection-manager': '5.0.1',
    amqplib: '2.4.6',
    ioredis: '6.2.0',
    mqtt: '5.18.1',
    'reflect-metadata': '0.2.2',
    rxjs: '7.8.2',
  },
};
