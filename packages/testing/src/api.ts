import { askBroker } from './broker.js';
import type { ServiceName } from './descriptor.js';
import { type Instance, type InstanceOptions, startInstance } from './instance.js';
import { descriptorOf, ServiceRegistry, TWO_PHASE_POSTGRES } from './registry.js';
import { TWO_PHASE } from './services/postgres.js';
import { sourceOf } from './source.js';
import { nextPostgresTemplate } from './templates.js';

/** The servers of a process that runs on its own, such as a benchmark. */
const ownServices = new ServiceRegistry();

/** The needs of a test that a server's defaults do not meet. */
export interface ServiceOptions {
  /** Whether the server must allow two-phase commit. Only PostgreSQL needs a setting for that. */
  readonly twoPhase?: boolean;
}

/**
 * The address of a server of this kind, shared by the whole test run and started when first asked for. Outside a
 * test run, in a benchmark for example, the server belongs to this process and ends with it.
 *
 * Others use the server at the same time: keep to names of your own, or take a {@link freshDatabase}.
 */
export async function service(kind: ServiceName, { twoPhase = false }: ServiceOptions = {}): Promise<string> {
  const name = kind === 'postgres' && twoPhase ? TWO_PHASE_POSTGRES : kind;
  const { url } = await (askBroker('service', name) ?? ownServices.get(name));
  return url;
}

/**
 * Starts a server of this kind for the caller alone, to be stopped, killed, paused or restarted at will. It ends
 * with this process at the latest. Never the server whose address is in the environment: that one is not ours.
 *
 * A script that calls this outside of a test run and without options gets a PostgreSQL with {@link TWO_PHASE}, as in every
 * release, so that one script can compare releases. `startPostgres` always has the server's default.
 */
export async function isolated(name: ServiceName, options?: InstanceOptions): Promise<Instance> {
  const descriptor = descriptorOf(name);
  const fromRun = askBroker('source', name);
  const source = await (fromRun ?? sourceOf(descriptor));
  return startInstance(descriptor, source, {
    ...(name === 'postgres' && nextPostgresTemplate()),
    ...(options ?? (name === 'postgres' && fromRun === undefined && { settings: TWO_PHASE })),
  });
}
