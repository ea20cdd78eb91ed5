// Three services, here in one process, find each other and share a new greeting: npm start -- 'Good evening'
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describeError, sleep, systemRuntime } from '@quorate/runtime';
import { createMemoryNetwork } from '@quorate/transport';
import { type Service, startService } from './service.ts';

const greeting = process.argv[2] ?? 'Good morning';
const directory = await mkdtemp(join(tmpdir(), 'config-center-'));
// Between processes, each service would have a link of `createTcpLink` instead.
const network = createMemoryNetwork();
const start = (id: string): Promise<Service> =>
  startService(network.link(id), ['a', 'b', 'c'], directory, (error) => console.error(describeError(error)));
const services = await Promise.all([start('a'), start('b'), start('c')]);
const [a, b] = services;

try {
  while (b.naming.lookup('greeter').length < services.length) await sleep(systemRuntime, 10);
  console.log(await b.greet());

  await a.config.publish({ greeting });
  while (services.some(({ config }) => config.get('greeting') !== greeting)) await sleep(systemRuntime, 10);
  console.log(await b.greet());
} finally {
  await Promise.all(services.map((service) => service.close()));
  await rm(directory, { recursive: true });
}
