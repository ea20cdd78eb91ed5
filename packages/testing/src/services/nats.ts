import { join } from 'node:path';
import { type ServiceDescriptor, which } from '../descriptor.js';
import { firstBytes } from './socket.js';

/** NATS with JetStream, on 127.0.0.1 only. */
export const nats: ServiceDescriptor = {
  name: 'nats',
  variable: 'NATS_URL',
  debianPackage: 'nats-server',
  brewFormula: 'nats-server',
  locate: (folder) => which('nats-server', folder),
  plan: ({ program, folder, ports, settings }) => ({
    files: {
      conf: Object.entries({ host: '127.0.0.1', jetstream: `{ store_dir: "${folder}" }`, ...settings })
        .map(([name, value]) => `${name}: ${value}\n`)
        .join(''),
    },
    run: {
      command: program,
      args: ['-c', join(folder, 'conf'), '-p', String(ports[0])],
    },
  }),
  url: (port) => `nats://127.0.0.1:${String(port)}`,
  async probe(url) {
    const greeting = (await firstBytes(url, 4222)).toString();
    const version = /"version":"([^"]+)"/.exec(greeting)?.[1];
    if (version === undefined) throw new Error(`not a NATS server: ${greeting.slice(0, 80)}`);
    return version;
  },
};
