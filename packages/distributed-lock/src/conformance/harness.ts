import {
  type ClaimGrant,
  type ClaimRequest,
  type ClaimResult,
  type ClaimWatch,
  createLocks,
  type LockBackend,
  type LockCapabilities,
  lockEvents,
  type Locks,
  type LocksOptions,
  type LockMode,
} from '@quorate/distributed-lock';
import { abortable, deadline, DeadlineError, type Runtime, sleep } from '@quorate/runtime';
import { strict as assert } from 'node:assert';

/** One server, and the ways in which a check may act on it and its clients. */
export interface LockConformanceWorld {
  /** The clock of the backends. With a `VirtualRuntime` the whole check runs in virtual time. */
  readonly runtime: Runtime;
  /** A new client of the server. The kit closes it. */
  client(): LockBackend | Promise<LockBackend>;
  /** Closes everything else that was opened. */
  teardown(): Promise<void>;
  /**
   * Ends a client as `kill -9` would: it sends nothing more, its connections are cut, and its locks are not released.
   * Its backend is not used afterwards, but may be closed.
   */
  crash?(client: LockBackend): Promise<void>;
  /** Stops the server and starts it again, with the data on its disk and nothing else. Clients reconnect. */
  restart?(): Promise<void>;
  /** The protected resource: accepts a write unless it has accepted one with a higher fence. Returns whether it did. */
  guarded?(key: string, fence: number): Promise<boolean>;
  /**
   * Saves what the server keeps of a key, and resolves with the function that puts it back, as the restore of a backup would.
   * Used only with the option `backups`.
   */
  backup?(key: string): Promise<() => Promise<void>>;
}

/** Hooks that a world may be unable to offer. */
export type LockConformanceHook = 'crash' | 'restart' | 'guarded';

/** One check of the kit. */
export interface Check {
  readonly number: number;
  readonly name: string;
  readonly needs?: LockConformanceHook | 'backup';
  /** Whether it applies to a backend with these capabilities. */
  readonly applies?: (capabilities: LockCapabilities) => boolean;
  /**
   * Whether it uses short leases. If the machine stalled for so long that one may have expired, the backend is not at
   * fault, and the check runs again.
   */
  readonly shortLeases?: boolean;
  run(check: CheckContext): Promise<void>;
}

/** Time limits and leases of a check. */
export interface Manner {
  readonly leaseMs: number;
  readonly timeoutMs: number;
  readonly settleMs: number;
}

const unheard: ClaimWatch = { changed: () => undefined, lost: () => undefined };

/** A world under check, and the ways to act in it. */
export class CheckContext {
  /** A short lease, for checks that wait for its end or renew it. */
  readonly leaseMs: number;
  /** A lease that outlives the check, however slow the machine is: anything that is leaked makes the check fail. */
  readonly longLeaseMs: number;
  readonly settleMs: number;
  readonly #timeoutMs: number;
  readonly #locks: Locks[] = [];
  readonly #raw = new Set<LockBackend>();
  #busySinceMs: number;
  #longestStepMs = 0;
  readonly #keys = new Set<string>();
  #owners = 0;
  #timedOut = false;
  /** Renewals are no steps of the check, and their connection may be the only slow one. */
  readonly #unsubscribe = lockEvents.backendFailed.subscribe(({ key, error }) => {
    if (this.#keys.has(key) && error instanceof DeadlineError) this.#timedOut = true;
  });

  constructor(
    readonly world: LockConformanceWorld,
    readonly capabilities: LockCapabilities,
    manner: Manner,
  ) {
    this.leaseMs = manner.leaseMs;
    this.longLeaseMs = Math.max(manner.leaseMs, Math.min(capabilities.leaseMs.max, 3 * manner.timeoutMs));
    this.settleMs = manner.settleMs;
    this.#timeoutMs = manner.timeoutMs;
    this.#busySinceMs = world.runtime.monotonic();
  }

  /** Whether a step took so long that a short lease may have ended before it could be renewed. */
  get stoodStill(): boolean {
    this.#step();
    return this.#timedOut || this.#longestStepMs > this.leaseMs / 4;
  }

  /** Ends one step and begins the next. */
  #step(): void {
    const nowMs = this.runtime.monotonic();
    this.#longestStepMs = Math.max(this.#longestStepMs, nowMs - this.#busySinceMs);
    this.#busySinceMs = nowMs;
  }

  get runtime(): Runtime {
    return this.world.runtime;
  }

  /** A key that no other check has. */
  key(): string {
    const key = `conformance-${String(this.#keys.size + 1)}-${Buffer.from(this.runtime.randomBytes(6)).toString('hex')}`;
    this.#keys.add(key);
    return key;
  }

  async client(): Promise<LockBackend> {
    const backend = await this.world.client();
    this.#raw.add(backend);
    return backend;
  }

  /** Locks with long leases over a new client, or over a given one, which they then own. */
  async locks(options: LocksOptions = {}, backend?: LockBackend): Promise<Locks> {
    const over = backend ?? (await this.world.client());
    this.#raw.delete(over);
    // The checks lose locks on purpose, which is no reason for a warning of the process.
    const locks = createLocks(over, {
      onError: () => undefined,
      leaseMs: this.longLeaseMs,
      runtime: this.runtime,
      ...options,
    });
    this.#locks.push(locks);
    return locks;
  }

  /** A request by a new owner for a long lease. */
  request(key: string, over: Partial<ClaimRequest> = {}): ClaimRequest {
    const owner = `owner-${String(++this.#owners)}-${Buffer.from(this.runtime.randomBytes(6)).toString('hex')}`;
    return {
      key,
      owner,
      mode: 'exclusive',
      permits: 1,
      total: 1,
      leaseMs: this.longLeaseMs,
      wait: false,
      ...over,
    };
  }

  claim(backend: LockBackend, request: ClaimRequest, watch: ClaimWatch = unheard): Promise<ClaimResult> {
    return this.call('a claim', (signal) => backend.claim(request, { signal }, watch));
  }

  async granted(backend: LockBackend, request: ClaimRequest): Promise<ClaimGrant> {
    const result = await this.claim(backend, request);
    assert.equal(result.state, 'granted', `a claim of ${request.mode} that nothing stands against`);
    return result;
  }

  /** Asks again until it is granted. */
  async untilGranted(backend: LockBackend, request: ClaimRequest): Promise<ClaimGrant> {
    let result: ClaimResult | undefined;
    await this.eventually(async () => {
      result = await this.claim(backend, request);
      return result.state === 'granted';
    }, 'a claim to be granted');
    return result as ClaimGrant;
  }

  renew(
    backend: LockBackend,
    { key, owner, ...request }: ClaimRequest,
    leaseMs = request.leaseMs,
  ): Promise<string> {
    return this.call(
      'a renewal',
      async (signal) => (await backend.renew({ key, owner }, leaseMs, { signal })).state,
    );
  }

  release(backend: LockBackend, { key, owner }: Pick<ClaimRequest, 'key' | 'owner'>): Promise<string> {
    return this.call('a release', (signal) => backend.release({ key, owner }, { signal }));
  }

  /** Whether the backend has a queue, so that asking once can leave a place behind. */
  get queues(): boolean {
    return this.capabilities.waiting === 'push' || this.capabilities.waiting === 'poll';
  }

  /** Resolves with the result of `call`; fails after the limit. */
  async call<T>(what: string, call: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const limit = deadline(this.runtime, this.#timeoutMs, { what });
    this.#step();
    try {
      return await abortable(call(limit.signal), limit.signal);
    } finally {
      this.#step();
      limit[Symbol.dispose]();
    }
  }

  within<T>(promise: Promise<T>, what: string): Promise<T> {
    return this.call(what, () => promise);
  }

  /** Polls until `done` holds. */
  async eventually(done: () => Promise<boolean> | boolean, what: string): Promise<void> {
    const due = this.runtime.monotonic() + this.#timeoutMs;
    while (!(await done())) {
      assert.ok(this.runtime.monotonic() < due, `waited in vain for ${what}`);
      await this.pause(5);
    }
  }

  async pause(durationMs: number): Promise<void> {
    this.#step();
    await sleep(this.runtime, durationMs);
    // Only the delay beyond the pause counts.
    this.#busySinceMs += durationMs;
    this.#step();
  }

  supports(...modes: readonly LockMode[]): boolean {
    return modes.every((mode) => this.capabilities.modes.includes(mode));
  }

  /** Closes everything that was opened, and the world. */
  async end(): Promise<void> {
    this.#unsubscribe();
    try {
      await this.within(Promise.all(this.#locks.map((locks) => locks.close())), 'close');
      await this.within(Promise.all([...this.#raw].map((backend) => backend.close())), 'close of a backend');
    } finally {
      await this.world.teardown();
    }
  }
}

/** Checks that a promise rejects with a code. */
export async function rejects(promise: Promise<unknown>, code: string): Promise<Error> {
  const error = await promise.then(
    () => undefined,
    (reason: unknown) => reason as Error & { readonly code?: unknown },
  );
  assert.ok(error !== undefined, `must reject with ${code}, but resolved`);
  assert.equal(error.code, code, `must reject with ${code}, rejected with: ${String(error.stack)}`);
  return error;
}
