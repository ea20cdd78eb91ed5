import { describeError, linkSignals, randomId, type Runtime, sleep, type Timer } from '@quorate/runtime';
import type { ConsumeRequest, DriverConsumer } from './contract.js';
import { BrokerError } from './errors.js';

/** The part of a group's member that differs between brokers. */
export interface MemberPort {
  /**
   * Takes the lease of the group if it is free, or extends it if `token` holds it, for `leaseMs` milliseconds; zero gives it
   * up. Returns whether the token holds it now. Called for ordered groups only.
   */
  readonly lease: (token: string, leaseMs: number) => Promise<boolean>;
  /**
   * Delivers until `open` aborts, beginning with the messages that former members have left. Deliveries carry `held`,
   * which aborts when another member may have the messages.
   */
  readonly receive: (open: AbortSignal, held: AbortSignal) => Promise<void>;
  /** Tells the broker that this member still works on what it holds. Called three times in each lease. */
  readonly keep: () => Promise<void>;
  /** Gives back what is not acknowledged. */
  readonly release: () => Promise<void>;
  /** Creates again what the broker may have forgotten, such as the group. */
  readonly declare: () => Promise<void>;
}

/** Standbys look for the lease this often. */
const LOOK_MS = 500;

/**
 * A member of a group on a broker that does not choose one consumer by itself: of an ordered group, the member that holds
 * the lease receives.
 */
export class GroupMember implements DriverConsumer {
  readonly #token: string;
  readonly #stopping = new AbortController();
  readonly #closed = new AbortController();
  readonly #finished: Promise<void>;
  #held = new AbortController();
  /** Ends the lease by this member's own clock, should the broker be silent. Undefined while there is no lease. */
  #expiry: Timer | undefined;

  constructor(
    readonly port: MemberPort,
    readonly request: ConsumeRequest,
    readonly leaseMs: number,
    readonly runtime: Runtime,
  ) {
    this.#token = randomId(runtime);
    this.#finished = this.#run();
    void this.#keepAlive();
  }

  async #run(): Promise<void> {
    const stopping = this.#stopping.signal;
    while (!stopping.aborted) {
      let held: AbortSignal | undefined;
      try {
        while (this.request.ordered && !(await this.#extend(this.leaseMs)))
          await sleep(this.runtime, LOOK_MS, { signal: stopping });
        held = this.#held.signal;
        using open = linkSignals(stopping, held);
        await this.port.receive(open.signal, held);
      } catch (error) {
        if (this.#stopping.signal.aborted) return;
        // The end of a lease interrupts the receiving, which is no failure.
        if (held?.aborted === true) continue;
        this.#report('receiving failed', error);
        await sleep(this.runtime, LOOK_MS, { signal: stopping }).catch(() => undefined);
        await this.port.declare().catch(() => undefined);
      }
    }
  }

  async #keepAlive(): Promise<void> {
    const { signal } = this.#closed;
    while (!signal.aborted) {
      try {
        await sleep(this.runtime, this.leaseMs / 3, { signal, keepAlive: false });
        if (this.request.ordered && (this.#expiry === undefined || !(await this.#extend(this.leaseMs))))
          continue;
        await this.port.keep();
      } catch (error) {
        if (!this.#closed.signal.aborted) this.#report('the lease was not renewed', error);
      }
    }
  }

  /** Whether this member holds the lease of its group, from now on for `leaseMs` milliseconds. */
  async #extend(leaseMs: number): Promise<boolean> {
    const begun = this.runtime.monotonic();
    if (!(await this.port.lease(this.#token, leaseMs))) {
      this.#lose();
      return false;
    }
    this.#expiry?.cancel();
    this.#expiry = this.runtime.setTimer(begun + leaseMs - this.runtime.monotonic(), () => {
      this.#lose();
    });
    return true;
  }

  #lose(): void {
    if (this.#expiry === undefined) return;
    this.#expiry.cancel();
    this.#expiry = undefined;
    this.#held.abort();
    this.#held = new AbortController();
  }

  #report(what: string, cause: unknown): void {
    this.request.failed(new BrokerError('BROKER_UNAVAILABLE', `${what}: ${describeError(cause)}`, { cause }));
  }

  readonly stop = async (): Promise<void> => {
    this.#stopping.abort();
    await this.#finished;
  };

  readonly close = async (): Promise<void> => {
    await this.stop();
    this.#closed.abort();
    this.#held.abort();
    const isOurs = !this.request.ordered || this.#expiry !== undefined;
    this.#expiry?.cancel();
    if (!isOurs) return;
    await this.port.release();
    if (this.request.ordered) await this.port.lease(this.#token, 0);
  };
}
