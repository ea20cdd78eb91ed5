import {
  describeError,
  errorCode,
  type Health,
  linkSignals,
  onAbort,
  randomId,
  type Runtime,
} from '@quorate/runtime';
import {
  hasAdvice,
  HealthTracker,
  type HeldLease,
  holdLease,
  type Loop,
  renewalSchedule,
  startLoop,
  type Turn,
  worstHealth,
} from '@quorate/runtime/internal';
import type { ConsumeRequest, DriverConsumer } from '../contract.js';
import { BrokerError } from '../errors.js';
import { PARTITION_LEASE_SHARE } from './partition-share.js';

/** The part of a group's member that differs between brokers. Each call needs a deadline of its own. */
export interface MemberPort {
  /**
   * Takes the lease of the group if it is free, or extends it if `token` holds it, for `leaseMs` milliseconds; zero gives it
   * up. Returns whether the token holds it now. Called for ordered groups only. `signal` aborts when the answer is overdue.
   */
  readonly lease: (token: string, leaseMs: number, signal?: AbortSignal) => Promise<boolean>;
  /**
   * Delivers until `open` aborts, beginning with the messages that former members have left. Deliveries carry `held`,
   * which aborts when another member may have the messages. Call `answered` whenever the broker has: it restores the health.
   */
  readonly receive: (open: AbortSignal, held: AbortSignal, answered?: () => void) => Promise<void>;
  /**
   * Tells the broker that this member still works on what it holds. Called three times in each lease. In a group without
   * order this is the renewal, so resolve only once the broker has confirmed it.
   */
  readonly keep: (signal?: AbortSignal) => Promise<void>;
  /** Gives back what is not acknowledged. */
  readonly release: () => Promise<void>;
  /** Creates again what the broker may have forgotten, such as the group. */
  readonly declare: () => Promise<void>;
  /**
   * The topics that the broker no longer has for the group. Asked when receiving has failed or ended, so a port whose
   * broker is silent about a removal ends `receive` when it finds one.
   */
  readonly missing?: () => Promise<readonly string[]>;
  /** Ends the messages of failures, where only the user's client can reconnect: the setting that makes it do so. */
  readonly advice?: string;
  /** Trouble that makes no call fail, such as a broker that silently withholds messages. */
  readonly health?: () => Health;
}

/** Standbys poll for the lease this often. */
const POLL_MS = 500;
/** Members that divide the keys poll more often under a short lease: two polls must fit the time that it leaves them. */
const POLLS_IN_LEASE = 20;
const MIN_POLL_MS = 100;
/** Receiving may wait for room or for messages for any time. */
const NO_DEADLINE_MS = 2 ** 40;

/** One lease, and the signal of the deliveries under it. */
interface Tenure {
  readonly lease: HeldLease;
  readonly held: AbortController;
}

/**
 * A member of a group on a broker that does not choose one consumer by itself. Of an ordered group, the member that holds
 * the lease receives. In a group without order all do, and each has a lease on the messages that it holds.
 */
export class GroupMember implements DriverConsumer {
  readonly #token: string;
  readonly #loop: Loop;
  /** The length of the leases that this member takes. */
  readonly #termMs: number;
  readonly #pollMs: number;
  /** Has the loss of the lease until receiving has ended, which may take as long as a call that gets no answer. */
  readonly #loss: HealthTracker;
  #tenure: Tenure | undefined;
  /** Whether the broker may have forgotten the group. */
  #isInDoubt = false;

  constructor(
    readonly port: MemberPort,
    readonly request: ConsumeRequest,
    readonly leaseMs: number,
    readonly runtime: Runtime,
  ) {
    const divides = request.partitioned === true || request.dispatches === true;
    this.#termMs = divides ? PARTITION_LEASE_SHARE * leaseMs : leaseMs;
    this.#pollMs = divides ? Math.min(POLL_MS, Math.max(MIN_POLL_MS, leaseMs / POLLS_IN_LEASE)) : POLL_MS;
    this.#token = randomId(runtime);
    this.#loss = new HealthTracker(runtime);
    this.#loop = startLoop({
      runtime,
      what: 'receiving',
      turnTimeoutMs: NO_DEADLINE_MS,
      backoff: { minMs: 100, maxMs: 1_000 },
      turn: (turn) => this.#serve(turn),
      report: (error, what) => {
        this.#isInDoubt = true;
        if (errorCode(error) === 'GROUP_REMOVED') request.failed(error);
        else this.#report(error, what);
      },
    });
  }

  /** Receives for as long as this member has the lease. */
  async #serve({ stopping, progress }: Turn): Promise<number> {
    if (this.#isInDoubt) await this.#restore();
    this.#isInDoubt = false;
    const sentAtMs = this.runtime.monotonic();
    if (this.request.ordered && !(await this.port.lease(this.#token, this.#termMs))) {
      this.#tenure?.lease.lose();
      return this.#pollMs;
    }
    if (this.#tenure?.lease.isHeld() !== true) this.#tenure = this.#begin(sentAtMs);
    const { signal: held } = this.#tenure.held;
    using open = linkSignals(stopping, held);
    const ignore = onAbort(held, () => {
      this.#loss.failed(held.reason);
    });
    try {
      if (!open.signal.aborted) await this.port.receive(open.signal, held, progress);
    } catch (error) {
      if (!held.aborted) throw error;
    } finally {
      ignore();
      this.#loss.succeeded();
    }
    if (held.aborted) throw held.reason;
    this.#isInDoubt = true;
    return 0;
  }

  /** Declares the group again, and fails once if it was gone. Receiving tells of a broker that cannot be asked. */
  async #restore(): Promise<void> {
    const { port, request } = this;
    let gone: readonly string[];
    try {
      gone = (await port.missing?.()) ?? [];
      await port.declare();
    } catch {
      return;
    }
    if (gone.length > 0)
      throw new BrokerError(
        'GROUP_REMOVED',
        `group ${JSON.stringify(request.group)} was removed from ${JSON.stringify(gone)}, or the server has lost it, and this ` +
          'member has declared it again; publish again what it has missed, or stop its members to retire it',
      );
  }

  #begin(sentAtMs: number): Tenure {
    const { runtime, port, request } = this;
    const leaseMs = this.#termMs;
    const lease = holdLease({
      runtime,
      what: `the lease of group ${JSON.stringify(request.group)}`,
      leaseMs,
      sentAtMs,
      keepAlive: false,
      report: this.#report,
      renew: async (signal) => {
        if (!request.ordered) return port.keep(signal).then(() => true);
        if (!(await port.lease(this.#token, leaseMs, signal))) return false;
        // The lease alone decides who receives.
        port.keep().catch((error: unknown) => {
          if (lease.isHeld()) this.#report(error, 'keeping its messages failed');
        });
        return true;
      },
    });
    const held = new AbortController();
    onAbort(lease.signal, () => {
      held.abort(lease.signal.reason);
    });
    if (request.partitioned === true) this.#followMembers(lease, held.signal);
    return { lease, held };
  }

  /** Partitions move with the calls of `lease`, so a partitioned member makes them as often as a standby. */
  #followMembers(lease: HeldLease, held: AbortSignal): void {
    const loop = startLoop({
      runtime: this.runtime,
      what: 'dividing the partitions',
      firstDelayMs: this.#pollMs,
      turnTimeoutMs: renewalSchedule(this.#termMs).turnTimeoutMs,
      keepAlive: false,
      report: this.#report,
      turn: async ({ signal }) => {
        if (!(await this.port.lease(this.#token, this.#termMs, signal))) lease.lose();
        return this.#pollMs;
      },
    });
    onAbort(held, () => void loop.stop(Infinity));
  }

  readonly #report = (cause: unknown, what: string): void => {
    const advice = this.port.advice === undefined || hasAdvice(cause) ? '' : `; ${this.port.advice}`;
    this.request.failed(
      new BrokerError('BROKER_UNAVAILABLE', `${what}: ${describeError(cause)}${advice}`, { cause }),
    );
  };

  readonly health = (): Health => {
    const lease = this.#tenure?.lease;
    return worstHealth(
      this.#loop.health(),
      lease?.isHeld() === true ? lease.health() : undefined,
      this.#loss.health(),
      this.port.health?.(),
    );
  };

  readonly checkLease = (): void => void this.#tenure?.lease.isHeld();

  readonly stop = (): Promise<void> => this.#loop.stop(Infinity);

  readonly close = async (): Promise<void> => {
    await this.stop();
    if (this.#tenure === undefined) return;
    const { lease, held } = this.#tenure;
    const isOurs = !this.request.ordered || lease.isHeld();
    held.abort();
    await lease.stop(Infinity);
    if (!isOurs) return;
    await this.port.release();
    if (this.request.ordered) await this.port.lease(this.#token, 0);
  };
}
