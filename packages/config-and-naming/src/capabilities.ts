// The promises of the backends of this package, in one place: the table in the README is generated from it.
import type { BackendCapabilities } from './contract.js';

/** The capabilities of each backend, by its subpath. PostgreSQL and Redis poll unless they get a listener or subscriber. */
export const backendCapabilities: Readonly<
  Record<'postgres' | 'replicated-log' | 'etcd' | 'redis' | 'broadcast' | 'memory', BackendCapabilities>
> = {
  postgres: { consistency: 'strong', durable: true, watching: 'push' },
  'replicated-log': { consistency: 'strong', durable: true, watching: 'push' },
  etcd: { consistency: 'strong', durable: true, watching: 'push' },
  redis: { consistency: 'weak', durable: true, watching: 'push' },
  broadcast: { consistency: 'weak', durable: false, watching: 'push' },
  memory: { consistency: 'strong', durable: false, watching: 'push' },
};
