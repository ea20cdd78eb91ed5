// @tier slow
import { conformance } from '@quorate/brokers/conformance';
import { freshDatabase, isolated, service, type ServiceName } from '@quorate/testing';
import { describe, it, vi } from 'vitest';
import { brokers, type Opened } from './broker-clients.js';
import { cuttingProxy } from './cutting-proxy.js';

// The checks mostly wait for leases and servers, and share no names.
vi.setConfig({ maxConcurrency: 4 });

/** A lease that lapses brings copies, which only the checks with faults accept. Those wait for leases to end. */
const LEASE_MS = { calm: 30_000, faults: 2_000 };
/** The settings by which a server keeps its messages when it is killed. */
const SETTINGS: Partial<Record<ServiceName, Record<string, string>>> = {
  redis: { appendonly: 'yes', appendfsync: 'always' },
  mqtt: { persistence: 'true', autosave_on_changes: 'true', autosave_interval: '1' },
};

for (const name of ['rabbitmq', 'redis', 'nats', 'mqtt', 'postgres'] as const) {
  conformance({
    name: `a broker over ${name} conforms`,
    runner: { describe: describe.concurrent, it },
    timeoutMs: 200_000,
    async setup({ alone, faults }) {
      const server = alone ? await isolated(name, { settings: SETTINGS[name] ?? {} }) : undefined;
      const database = name === 'postgres' && !alone ? await freshDatabase('postgres') : undefined;
      const proxy = await cuttingProxy(server?.url ?? database?.url ?? (await service(name)));
      const opened: Opened[] = [];
      return {
        async open({ differs = false } = {}) {
          const leaseMs = faults ? LEASE_MS.faults : LEASE_MS.calm;
          const one = await brokers[name](proxy.url, differs ? 2 * leaseMs : leaseMs);
          opened.push(one);
          return one.broker;
        },
        kill: async () => server?.kill(),
        restart: async () => server?.restart(),
        cut: proxy.cut,
        async close() {
          for (const { end } of opened) await end?.();
          await proxy.close();
          await database?.drop();
          await server?.stop();
        },
      };
    },
  });
}
