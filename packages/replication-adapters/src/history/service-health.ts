/** The health of a node as a member of its group, whatever the mode. */
import { errorCode, type Health, QuorateError, type Runtime } from '@quorate/runtime';
import { HealthTracker, worstHealth } from '@quorate/runtime/internal';
import { ReplicationError } from '../errors.js';
import type { FailureReporter } from '../support/failures.js';

/** The condition of a node, as its mode reports it. `away` are the members that it cannot reach, or does not trust. */
export interface NodeCondition {
  /** The reason why it cannot serve calls at the moment. */
  trouble?(away: readonly string[]): Error | undefined;
  /** The reason why it keeps its promises only in part, while it serves calls. */
  shortfall?(away: readonly string[]): Error | undefined;
  /** While it has no complete copy: the members that it has yet to copy from. */
  sources(): readonly string[] | undefined;
  /** Of a primary with writes that too few replicas have: the position up to which enough of them have all. */
  waitsAt?(): number | undefined;
}

/** Elections and restarts of members end within this many milliseconds, and are not reported. */
const ORDINARY_MS = 10_000;
/** A write that failed counts for this long, unless a later one succeeds. */
const FAILED_WRITE = { lapsesAfterMs: ORDINARY_MS, reportAfterMs: Infinity };

/**
 * A node that cannot serve calls stalls. One that serves them is at worst `degraded`, because its clients still need it.
 *
 * The exception is a node that copies the data. It stalls at once, so that a rolling replacement of disks waits for it. It does
 * so only while a member to copy from is there, because failing readiness may keep the missing members from being started.
 */
export class ServiceHealth {
  readonly #service: HealthTracker;
  readonly #shortfalls: HealthTracker;
  readonly #copy: HealthTracker;
  readonly #commitAt: (position: number | undefined) => void;
  /** When this node, without a complete copy, last reached a member to copy from. */
  #hadSourceMs = -Infinity;

  constructor(
    private readonly runtime: Runtime,
    report: FailureReporter,
  ) {
    this.#copy = new HealthTracker(runtime, { report, stalledAfterMs: 0 });
    this.#service = new HealthTracker(runtime, { report });
    this.#shortfalls = new HealthTracker(runtime, { report, stalledAfterMs: Infinity });
    this.#commitAt = this.#shortfalls.follows('commit', ORDINARY_MS, () => replicasBehind());
  }

  /** `trouble` is one that the group knows of, and comes before those of the node. */
  observe(node: NodeCondition, away: readonly string[], trouble: Error | undefined): void {
    this.#service.succeeded();
    note(this.#service, trouble ?? node.trouble?.(away));
    const sources = node.sources();
    const nowMs = this.runtime.monotonic();
    if (sources === undefined) this.#hadSourceMs = -Infinity;
    else if (sources.some((id) => !away.includes(id))) this.#hadSourceMs = nowMs;
    // No probe passes during an election or a reconnect.
    const isCopying = nowMs - this.#hadSourceMs < ORDINARY_MS;
    const shortfall = node.shortfall?.(away);
    note(this.#copy, isCopying ? copying(shortfall) : undefined);
    const awaited = isCopying ? [] : (sources ?? []);
    note(this.#shortfalls, shortfall ?? membersMissing(awaited, 'it cannot finish its copy of the data'));
    this.#commitAt(node.waitsAt?.());
  }

  /** Members may be connected and still refuse writes, as when their disks are full. Only a write shows that. */
  async write<R>(writing: Promise<R>): Promise<R> {
    try {
      const result = await writing;
      this.#shortfalls.regains('writes');
      return result;
    } catch (error) {
      // The caller has the error, so it is not reported.
      if (errorCode(error) === 'UNKNOWN_OUTCOME') this.#shortfalls.lacks('writes', error, FAILED_WRITE);
      throw error;
    }
  }

  /** The node does not run until the next `observe`. */
  refuses(reason: Error): void {
    this.#service.stopped(reason);
  }

  close(reason: Error): void {
    this.#service.stopped(reason);
    this.#shortfalls.stopped();
    this.#copy.stopped();
  }

  health(): Health {
    const [service, copy] = [this.#service.health(), this.#copy.health()];
    // The copy is the cause to show, unless the node has given up. Liveness probes excuse it.
    const isCopying = copy.status === 'stalled' && service.retrying !== false;
    return worstHealth(isCopying ? copy : service, this.#shortfalls.health());
  }
}

function note(tracker: HealthTracker, lack: Error | undefined): void {
  if (lack === undefined) tracker.regains('members');
  else tracker.lacks('members', lack, { reportAfterMs: ORDINARY_MS });
}

/** `consequence` says what cannot be done without them. */
export function membersMissing(away: readonly string[], consequence: string): Error | undefined {
  if (away.length === 0) return undefined;
  return new QuorateError(
    'MEMBERS_MISSING',
    `this node cannot reach ${away.join(', ')}, so ${consequence}. Start them, look at the health of the transport, or ` +
      'remove them with changeMembers',
  );
}

/** Marks the `NOT_CAUGHT_UP` of a node that waits for the other founders of its group. Liveness probes excuse only a copy. */
export function withoutCopy(error: ReplicationError): ReplicationError {
  return Object.assign(error, { isCopying: false });
}

function copying(obstacle: Error | undefined): Error {
  return new ReplicationError(
    'NOT_CAUGHT_UP',
    'this node is still copying the data from the other members. Replace no other disk before it has finished; ' +
      `status().progress tells how far it is${obstacle === undefined ? '' : `. ${obstacle.message}`}`,
    { cause: obstacle },
  );
}

function replicasBehind(): Error {
  return new QuorateError(
    'REPLICAS_BEHIND',
    `too few replicas have stored anything for ${String(ORDINARY_MS)} ms, so the latest writes would not survive a ` +
      'failover. status().lag names the replicas, and their own health() says why',
  );
}
