import { join } from 'node:path';
import { type ServiceDescriptor, which } from '../descriptor.js';
import { firstBytes } from './socket.js';

/** An ApiVersions request of version 0, with correlation id 7 and an empty client id. */
const API_VERSIONS = '\x00\x00\x00\x0a\x00\x12\x00\x00\x00\x00\x00\x07\x00\x00';

/**
 * The mock cluster of librdkafka, which speaks Kafka's protocol on a real port: neither Debian nor conda-forge has Kafka
 * itself. It keeps nothing on disk, and creates each topic with four partitions. Its address is `host:port`, without a scheme.
 */
export const kafka: ServiceDescriptor = {
  name: 'kafka',
  variable: 'KAFKA_BROKERS',
  debianPackage: 'kcat',
  brewFormula: 'kcat',
  condaPackage: 'kafkacat',
  locate: (folder) => which('kcat', folder) ?? which('kafkacat', folder),
  plan: ({ program, ports }) => ({
    run: {
      command: process.execPath,
      args: [join(import.meta.dirname, '../kafka-cluster.mjs'), program, String(ports[0])],
    },
  }),
  url: (port) => `127.0.0.1:${String(port)}`,
  async probe(brokers) {
    const answer = await firstBytes(`kafka://${brokers.split(',')[0] ?? ''}`, 9092, API_VERSIONS);
    if (answer.readInt32BE(4) !== 7) throw new Error('not a Kafka server');
    // A server does not tell its version, and this request exists since that one.
    return '0.10+';
  },
};
