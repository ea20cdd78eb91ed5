// The instances of one service, as a client sees them.
//
//   registered ──▶ live ──deregistered──▶ gone
//                   └─────expired──▶ gone, and remembered for a minute ──registered again──▶ live
//
// An instance that dies leaves the list when it expires. If more have expired lately than are still live, the fault is more
// likely between them and the registry than in all of them: the list then shows them again, marked, until they return, or
// until a minute after most have returned. So expiry never makes it empty. After "self-preservation" of Netflix Eureka.

/** An instance of a service, and where to reach it. */
export interface Instance {
  /** Unique within the service. */
  readonly id: string;
  /** Where it can be reached, such as `http://10.0.0.7:3000`. */
  readonly address: string;
  /** Its share of the calls, relative to the others. 0: none, while there are others. */
  readonly weight: number;
  readonly zone?: string | undefined;
  readonly metadata: Readonly<Record<string, string>>;
  /** `false`: its registration expired together with those of most others, so it may be alive. */
  readonly confirmed: boolean;
}

/**
 * Instances that expire within this time of each other may have one cause, and return within this time when it is over. In
 * milliseconds.
 */
const SAME_CAUSE_MS = 60_000;

/** The instances of one service. */
export class ServiceList {
  readonly #live = new Map<string, Instance>();
  /** Those that expired lately, with the time. */
  readonly #expired = new Map<string, { readonly instance: Instance; readonly atMs: number }>();
  /** Until when the expired ones are shown; Infinity while there are more of them than live ones. */
  #showsExpiredUntilMs = 0;
  /** The list that callers get. Made on demand, so that a fleet which starts does not copy it once for each instance. */
  #instances: readonly Instance[] | undefined;

  get instances(): readonly Instance[] {
    return (this.#instances ??= Object.freeze([
      ...this.#live.values(),
      ...(this.#showsExpiredUntilMs === 0 ? [] : [...this.#expired.values()].map(({ instance }) => instance)),
    ]));
  }

  /**
   * Takes everything that changed at once. `expired` are instances that nobody renewed, or that were missing after a time
   * without contact.
   */
  update(changes: ServiceChanges, nowMs: number): void {
    const { registered = [], deregistered = [], expired = [] } = changes;
    if (nowMs >= this.#showsExpiredUntilMs)
      for (const [id, { atMs }] of this.#expired) if (nowMs - atMs > SAME_CAUSE_MS) this.#expired.delete(id);
    for (const id of expired) {
      const instance = this.#live.get(id);
      if (instance !== undefined)
        this.#expired.set(id, { instance: Object.freeze({ ...instance, confirmed: false }), atMs: nowMs });
      this.#live.delete(id);
    }
    for (const id of deregistered) {
      this.#live.delete(id);
      this.#expired.delete(id);
    }
    for (const instance of registered) {
      this.#live.set(instance.id, instance);
      this.#expired.delete(instance.id);
    }
    if (this.#live.size < this.#expired.size) this.#showsExpiredUntilMs = Number.POSITIVE_INFINITY;
    else this.#showsExpiredUntilMs = Math.min(this.#showsExpiredUntilMs, nowMs + SAME_CAUSE_MS);
    this.#show(nowMs);
  }

  /** Time has passed without a change. Returns whether the list is another one. */
  tick(nowMs: number): boolean {
    if (this.#showsExpiredUntilMs === 0 || nowMs < this.#showsExpiredUntilMs) return false;
    this.#expired.clear();
    this.#show(nowMs);
    return true;
  }

  #show(nowMs: number): void {
    if (nowMs >= this.#showsExpiredUntilMs) this.#showsExpiredUntilMs = 0;
    this.#instances = undefined;
  }

  /** Replaces the list by one that was read anew. Missing instances have expired. */
  replace(registered: readonly Instance[], nowMs: number): void {
    const present = new Set(registered.map(({ id }) => id));
    this.update({ registered, expired: [...this.#live.keys()].filter((id) => !present.has(id)) }, nowMs);
  }
}

/** The changes of a service. */
interface ServiceChanges {
  readonly registered?: readonly Instance[];
  readonly deregistered?: readonly string[];
  readonly expired?: readonly string[];
}
