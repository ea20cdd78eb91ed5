import { retry, systemRuntime } from '@quorate/runtime';
import { type Instance, isolated, type ServiceName } from '@quorate/testing';
import type { Site } from '../silence/row.js';

/** A private server, which ends with its backend. */
export async function ownServer(
  kind: ServiceName,
  defer: Site['defer'],
  settings: Record<string, string> = {},
): Promise<Instance> {
  const server = await isolated(kind, { settings });
  defer(() => server.stop());
  return server;
}

/** Repeats a step of the operator until the server is ready for it. */
export function eventually<T>(step: () => Promise<T>): Promise<T> {
  return retry(systemRuntime, step, { attempts: 300, maxMs: 500 });
}
