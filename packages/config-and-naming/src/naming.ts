import {
  type ErrorReporter,
  errorReporter,
  type ErrorReportOptions,
  identifierOption,
  numberOption,
  optionNames,
  randomId,
  type Runtime,
  systemRuntime,
} from '@quorate/runtime';
import type { WatchEvent } from './contract.js';
import { checkTtl } from './core/checked-writes.js';
import { instanceKey, instanceOf, INSTANCES, placeOf, type StoredInstance } from './core/instances.js';
import { Balancer, type PickOptions } from './core/pick.js';
import { nameOption } from './core/releases.js';
import { type Instance, ServiceList } from './core/service-list.js';
import { ConfigError } from './errors.js';
import { Mirror, type MirrorOptions, type MirrorStatus } from './mirror.js';
import { KeptRegistration, type Registration } from './registration.js';
import { Bell } from './watch-changes.js';

/** Options of {@link openNaming}. */
export interface NamingOptions extends MirrorOptions, ErrorReportOptions {}

/** An instance that registers. */
export interface InstanceOptions {
  /** Where others reach it, such as `http://10.0.0.7:3000`. */
  readonly address: string;
  /**
   * Unique within the service, at most 100 characters, no slash.
   * @defaultValue a random one
   */
  readonly id?: string | undefined;
  /** @defaultValue 1 */
  readonly weight?: number | undefined;
  readonly zone?: string | undefined;
  readonly metadata?: Readonly<Record<string, string>> | undefined;
  /**
   * How long it stays in the registry after its last heartbeat, in milliseconds. Heartbeats come three times as often.
   * @defaultValue 15_000
   */
  readonly ttlMs?: number | undefined;
}

/** An open call to an instance. Made by `naming.acquire`. */
export interface InstanceCall extends Disposable {
  readonly instance: Instance;
  /** Ends the call. Idempotent. */
  readonly release: () => void;
}

/** Finds services, and makes this one known. Made by {@link openNaming}. */
export interface Naming extends AsyncDisposable {
  readonly status: MirrorStatus;
  /**
   * Puts an instance of a service into the registry and keeps it there. Resolves when others can see it; rejects if the
   * backend cannot be reached.
   */
  register(service: string, instance: InstanceOptions): Promise<Registration>;
  /**
   * The instances of a service, from memory. The array never changes: look again for each call. It is empty only if none ever
   * registered, or all have deregistered.
   */
  lookup(service: string): readonly Instance[];
  /** Chooses one of them. Undefined if there is none. */
  pick(service: string, options?: PickOptions): Instance | undefined;
  /** Picks one, and counts a call to it for the strategy `least-load` until it is released. */
  acquire(service: string, options?: PickOptions): InstanceCall | undefined;
  /** Yields the list now, and after each change. A slow reader gets only the latest. */
  watch(service: string, options?: { readonly signal?: AbortSignal }): AsyncIterable<readonly Instance[]>;
  /** Closes all registrations made here, and stops following. The backend stays open. Idempotent. */
  close(): Promise<void>;
}

const NOBODY: readonly Instance[] = Object.freeze([]);

/** Opens the registry. Resolves when the services are known: from the backend, or from the last copy if it is away. */
export async function openNaming(options: NamingOptions): Promise<Naming> {
  const naming = new FollowedNaming(options);
  await naming.start();
  return naming;
}

class FollowedNaming implements Naming {
  readonly #options: NamingOptions;
  readonly #runtime: Runtime;
  readonly #report: ErrorReporter;
  readonly #mirror: Mirror;
  readonly #services = new Map<string, ServiceList>();
  readonly #balancers = new Map<string, Balancer>();
  readonly #registrations = new Set<Registration>();
  readonly #bell = new Bell();
  readonly #stop = new AbortController();

  constructor(options: NamingOptions) {
    optionNames('options', options, {
      backend: true,
      copy: true,
      startTimeoutMs: true,
      runtime: true,
      onError: true,
      logger: true,
    });
    this.#options = options;
    this.#runtime = options.runtime ?? systemRuntime;
    this.#report = errorReporter(this.#runtime, options);
    const mirrored = { ...options, runtime: this.#runtime, report: this.#report };
    this.#mirror = new Mirror(mirrored, INSTANCES, (event) => {
      this.#take(event);
    });
  }

  start(): Promise<void> {
    return this.#mirror.start();
  }

  get status(): MirrorStatus {
    return this.#mirror.status;
  }

  async register(service: string, options: InstanceOptions): Promise<Registration> {
    optionNames('instance', options, {
      address: true,
      id: true,
      weight: true,
      zone: true,
      metadata: true,
      ttlMs: true,
    });
    const { metadata = {}, ttlMs = 15_000, id = randomId(this.#runtime) } = options;
    const instance: StoredInstance = {
      address: identifierOption('address', options.address),
      weight: numberOption('weight', options.weight ?? 1, { max: 1_000_000 }),
      zone: options.zone === undefined ? undefined : identifierOption('zone', options.zone),
      metadata,
    };
    const key = instanceKey(nameOption('service', service), nameOption('id', id));
    const write = { key, value: JSON.stringify(instance), ttlMs: checkTtl(ttlMs) };
    const host = { backend: this.#options.backend, runtime: this.#runtime, report: this.#report };
    const registration = new KeptRegistration(id, write, host);
    await registration.start();
    if (this.#stop.signal.aborted) {
      await registration.close();
      throw new ConfigError('CONFIG_CLOSED', `the naming was closed before ${key} was registered`);
    }
    this.#registrations.add(registration);
    return registration;
  }

  lookup(service: string): readonly Instance[] {
    return this.#services.get(service)?.instances ?? NOBODY;
  }

  pick(service: string, options: PickOptions = {}): Instance | undefined {
    return this.#balancers.get(service)?.pick(this.lookup(service), options, this.#runtime.random());
  }

  acquire(service: string, options?: PickOptions): InstanceCall | undefined {
    const instance = this.pick(service, options);
    if (instance === undefined) return undefined;
    let balancer = this.#balancers.get(service);
    balancer?.count(instance.id, 1);
    const release = (): void => {
      balancer?.count(instance.id, -1);
      balancer = undefined;
    };
    return { instance, release, [Symbol.dispose]: release };
  }

  async *watch(
    service: string,
    options: { readonly signal?: AbortSignal } = {},
  ): AsyncGenerator<readonly Instance[], void, undefined> {
    const stop = AbortSignal.any([this.#stop.signal, ...(options.signal ? [options.signal] : [])]);
    let last: readonly Instance[] | undefined;
    while (!stop.aborted) {
      const next = this.#bell.next(stop);
      const instances = this.lookup(service);
      if (instances !== last) yield (last = instances);
      else await next;
    }
  }

  async close(): Promise<void> {
    this.#stop.abort();
    await Promise.all([...this.#registrations].map((registration) => registration.close()));
    await this.#mirror.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #add(service: string): ServiceList {
    const list = new ServiceList();
    this.#services.set(service, list);
    this.#balancers.set(service, new Balancer());
    return list;
  }

  #take(event: WatchEvent): void {
    const nowMs = this.#runtime.monotonic();
    if (event.type === 'current') {
      const changed = [...this.#services.values()].filter((list) => list.tick(nowMs));
      if (changed.length > 0) this.#bell.ring();
      return;
    }
    const changes = new Map<string, Changes>();
    const of = (service: string): Changes => {
      const found = changes.get(service) ?? { registered: [], deregistered: [], expired: [] };
      changes.set(service, found);
      return found;
    };
    for (const entry of event.entries) {
      const instance = instanceOf(entry);
      if (instance !== undefined) of(placeOf(entry.key).service).registered.push(instance);
      else
        this.#report(
          new ConfigError('CONFIG_INVALID', `${entry.key} is no instance; delete it`),
          'an entry of the registry is ignored',
        );
    }
    if (event.type === 'resync') for (const service of this.#services.keys()) of(service);
    else
      for (const { key, expired } of event.removed) {
        const { service, id } = placeOf(key);
        of(service)[expired ? 'expired' : 'deregistered'].push(id);
      }
    for (const [service, change] of changes) {
      const list = this.#services.get(service) ?? this.#add(service);
      if (event.type === 'resync') list.replace(change.registered, nowMs);
      else list.update(change, nowMs);
    }
    this.#bell.ring();
  }
}

interface Changes {
  readonly registered: Instance[];
  readonly deregistered: string[];
  readonly expired: string[];
}
