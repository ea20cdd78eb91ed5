import { realpathSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { type ServiceDescriptor, which } from '../descriptor.js';

/**
 * Moto, an emulator of AWS, for SQS and SNS on one port. It keeps nothing on disk. Debian's build is too old for the protocol
 * of today's SDK. The program is the Python beside `moto_server`, which has moto's modules.
 */
export const sqs: ServiceDescriptor = {
  name: 'sqs',
  variable: 'SQS_URL',
  brewFormula: 'moto',
  condaPackage: 'moto',
  onDemand: true,
  locate(folder) {
    const server = which('moto_server', folder);
    return server === undefined ? undefined : which('python3', dirname(realpathSync(server)));
  },
  plan: ({ program, ports }) => ({
    run: {
      command: program,
      args: [join(import.meta.dirname, '../moto-server.py'), '127.0.0.1', String(ports[0])],
      env: { AWS_EC2_METADATA_DISABLED: 'true' },
    },
  }),
  url: (port) => `http://test:test@127.0.0.1:${String(port)}`,
  async probe(url) {
    const { protocol, origin } = new URL(url);
    if (protocol === 'https:') return 'AWS';
    const text = await (await fetch(origin)).text();
    return /^moto (\S+)$/.exec(text)?.[1] ?? 'unknown';
  },
};
