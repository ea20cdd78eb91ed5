import type { Health, Runtime } from '@quorate/runtime';
import { Lease, type Loop, renewalSchedule, startLoop, type Turn } from '@quorate/runtime/internal';
import { planLeases } from './core/assignment.js';
import { outboxEvents } from './events.js';
import type { Failures } from './failures.js';
import type { Leases, RelayStore } from './relay-store.js';

/** The rest of the relay, as the keeper of the leases sees it. */
export interface LeaseKeeperHooks {
  /** Whether messages of the partition are in flight, so that it must not be given up yet. */
  busy(partition: number): boolean;
  /** There is something new to fetch from. */
  acquired(): void;
  /** These partitions are lost, or will be in a moment. */
  lost(partitions: readonly number[]): void;
}

/**
 * Holds this relay's fair share of the partitions.
 *
 * This relay lets go of a lease before the database can give it to others, even if the renewals fail. One heartbeat
 * renews all partitions, so one `Lease` stands for them all.
 */
export class LeaseKeeper<T extends object> {
  readonly #store: RelayStore<T>;
  readonly #runtime: Runtime;
  readonly #failures: Failures;
  readonly #owner: string;
  readonly #leaseMs: number;
  readonly #hooks: LeaseKeeperHooks;
  readonly #held = new Map<number, string>();
  readonly #draining = new Set<number>();
  #lease: Lease | undefined;
  #loop: Loop | undefined;
  #isStopped = false;

  constructor(
    store: RelayStore<T>,
    options: {
      readonly runtime: Runtime;
      readonly failures: Failures;
      readonly owner: string;
      readonly leaseMs: number;
    },
    hooks: LeaseKeeperHooks,
  ) {
    this.#store = store;
    this.#runtime = options.runtime;
    this.#failures = options.failures;
    this.#owner = options.owner;
    this.#leaseMs = options.leaseMs;
    this.#hooks = hooks;
  }

  /** The partitions held, with their fences. */
  get held(): Leases {
    return this.#held;
  }

  /** The partitions to fetch from: those that are held and not about to be given up. */
  usable(): number[] {
    if (this.#lease?.isHeld() !== true) return [];
    return [...this.#held.keys()].filter((partition) => !this.#draining.has(partition));
  }

  /** Takes the first leases, then keeps them in the background. */
  async start(signal: AbortSignal): Promise<void> {
    await this.#beat({ signal, progress: () => undefined });
    if (this.#isStopped) return;
    this.#loop = startLoop({
      ...renewalSchedule(this.#leaseMs),
      runtime: this.#runtime,
      what: 'a heartbeat of the relay',
      turn: (turn) => this.#beat(turn).then(() => this.#leaseMs / 3),
      report: (error) => {
        this.#failures.error('heartbeat', error);
      },
    });
  }

  health(): Health | undefined {
    return this.#loop?.health();
  }

  /** Gives up partitions that were draining and are not busy any more. */
  async releaseDrained(): Promise<void> {
    const ready = [...this.#draining].filter((partition) => !this.#hooks.busy(partition));
    if (ready.length === 0) return;
    const leases = this.#forget(ready);
    // Forgotten first: a page that is being read must not be admitted any more. If this fails the lease runs out.
    await this.#store.release(leases);
    this.#announce('released', ready);
  }

  /** Ends the renewals and gives everything up. The caller has seen to it that nothing is in flight. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#loop?.stop(Infinity);
    this.#lease?.release();
    const partitions = [...this.#held.keys()];
    await this.#store.leave(this.#forget(partitions));
    if (partitions.length > 0) this.#announce('released', partitions);
  }

  async #beat({ signal, progress }: Pick<Turn, 'signal' | 'progress'>): Promise<void> {
    const sentAt = this.#runtime.monotonic();
    const beat = await this.#store.heartbeat(this.#held, signal);
    signal.throwIfAborted();
    progress();
    const renewed = new Set(beat.held);
    this.#lose([...this.#held.keys()].filter((partition) => !renewed.has(partition)));
    this.#renewed(sentAt);

    const plan = planLeases({
      self: this.#owner,
      others: beat.relays,
      partitions: beat.partitions,
      held: [...this.#held.keys()],
      free: beat.free,
    });
    this.#draining.clear();
    for (const partition of plan.release) this.#draining.add(partition);
    await this.releaseDrained();
    if (plan.acquire === 0 || this.#isStopped) return;
    const acquired = await this.#store.acquire(plan.acquire, this.#held, signal);
    // Partitions that come after the lease has ended are taken again with the next heartbeat.
    if (acquired.size === 0 || signal.aborted || this.#lease?.isHeld() !== true) return;
    for (const [partition, fence] of acquired) this.#held.set(partition, fence);
    this.#announce('acquired', [...acquired.keys()]);
    this.#hooks.acquired();
  }

  /** Everything is lost unless another renewal moves this on. */
  #renewed(sentAtMs: number): void {
    if (this.#lease?.signal.aborted === false) {
      this.#lease.renewed(sentAtMs);
      return;
    }
    const what = 'the lease of the relay';
    this.#lease = new Lease({ runtime: this.#runtime, what, leaseMs: this.#leaseMs, sentAtMs });
    this.#lease.signal.addEventListener('abort', () => {
      this.#lose([...this.#held.keys()]);
    });
  }

  #lose(partitions: readonly number[]): void {
    if (partitions.length === 0) return;
    this.#forget(partitions);
    this.#announce('lost', partitions);
    this.#hooks.lost(partitions);
  }

  #forget(partitions: readonly number[]): Map<number, string> {
    const leases = new Map<number, string>();
    for (const partition of partitions) {
      const fence = this.#held.get(partition);
      if (fence !== undefined) leases.set(partition, fence);
      this.#held.delete(partition);
      this.#draining.delete(partition);
    }
    return leases;
  }

  #announce(change: 'acquired' | 'released' | 'lost', partitions: readonly number[]): void {
    if (outboxEvents.leases.active)
      outboxEvents.leases.publish({ owner: this.#owner, change, partitions, held: this.#held.size });
  }
}
