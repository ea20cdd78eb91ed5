import { linkSignals, onAbort } from '@quorate/runtime';
import { CLOSE_GRACE_MS, type Loop, type Turn } from '@quorate/runtime/internal';
import type { PrimaryLease } from '../contract.js';
import { replicationEvents } from '../events.js';
import { inBackground } from '../support/background.js';
import { campaign } from './campaign.js';
import { compactIfDue } from './compaction.js';
import { Leadership } from './leadership.js';
import { reportLostWrites } from './lost-writes.js';
import type { NodeParts, NodeState } from './state.js';

/** Waits for a chance to become the primary, campaigns, and leads for as long as it can. Then it starts over. */
export class Candidate<T> {
  readonly #loop: Loop;
  #turn: Turn | undefined;
  #hasWithdrawn = false;

  constructor(
    private readonly parts: NodeParts<T>,
    private readonly state: NodeState,
  ) {
    this.#loop = inBackground(parts.group, {
      what: 'standing for election',
      turn: (turn) => this.#stand(turn),
    });
  }

  /** Tells the loop that another primary is alive, so that its long wait does not count as a hang. */
  keepWaiting(): void {
    this.#turn?.progress();
  }

  /** Begins no further campaign. */
  withdraw(): void {
    this.#hasWithdrawn = true;
  }

  stop(): Promise<void> {
    return this.#loop.stop(CLOSE_GRACE_MS);
  }

  async #stand(turn: Turn): Promise<number> {
    const { state } = this;
    if (state.stopped.aborted || this.#hasWithdrawn) return Infinity;
    const { runtime, heartbeatMs, membership } = this.parts.group;
    if (!membership.roster.serves) return heartbeatMs;
    const { lease = (stop: AbortSignal) => this.#untilPrimaryIsSilent(stop) } = this.parts;
    using stop = linkSignals(state.stopped, turn.signal);
    this.#turn = turn;
    let right: PrimaryLease | undefined;
    try {
      right = await lease(stop.signal);
      using either = linkSignals(right.signal, stop.signal);
      await this.#tryToLead(either.signal, turn);
    } catch (error) {
      state.failed(error);
    }
    await right?.release().catch((error: unknown) => {
      state.failed(error);
    });
    // A random delay, so that two candidates do not keep stopping each other.
    await state.changed.wait(heartbeatMs * (1 + 3 * runtime.random()), stop.signal);
    return 0;
  }

  /** Waits until no primary was heard for a while. Without a lease, that is when a node may campaign. */
  async #untilPrimaryIsSilent(stop: AbortSignal): Promise<PrimaryLease> {
    const { runtime, suspectMs, heartbeatMs } = this.parts.group;
    const timeoutMs = suspectMs * (1 + runtime.random());
    for (let suspectedMs = -Infinity; ;) {
      stop.throwIfAborted();
      const nowMs = runtime.monotonic();
      const leftMs = timeoutMs - (nowMs - this.state.heardMs);
      // After a suspension, messages of the primary may be waiting to be read. So it takes two checks without one between them.
      if (leftMs <= 0 && nowMs - suspectedMs < heartbeatMs + suspectMs / 2)
        return { signal: stop, release: () => Promise.resolve() };
      suspectedMs = leftMs <= 0 ? nowMs : -Infinity;
      // The clock may not advance in less than a millisecond.
      await this.state.changed.wait(leftMs <= 0 ? heartbeatMs : Math.max(1, leftMs), stop);
    }
  }

  async #tryToLead(lease: AbortSignal, turn: Turn): Promise<void> {
    if (this.#hasWithdrawn) return;
    const { parts, state } = this;
    const { group, log, keepEntries } = parts;
    const leased = parts.lease !== undefined;
    const epoch = await campaign(
      group,
      log,
      leased,
      () => state.hasPrimary,
      (entries) => reportLostWrites(parts, entries),
    );
    if (epoch === undefined || lease.aborted) return;
    const leadership = await Leadership.begin(group, log, epoch);
    onAbort(lease, () => {
      leadership.stop('its lease is lost');
    });
    const { name, self: node } = group;
    state.leadership = leadership;
    state.primary = { id: node, epoch };
    replicationEvents.role.publish({ group: name, node, role: 'primary', epoch });
    state.changed.notifyAll();
    try {
      await leadership.lead(leased, () => {
        turn.progress();
        return compactIfDue(log, keepEntries, leadership.everywhere);
      });
    } finally {
      leadership.stop('its store failed');
      state.endLeadership();
    }
    const { message: reason } = leadership.stopped.reason as Error;
    replicationEvents.role.publish({ group: name, node, role: 'replica', epoch, reason });
  }
}
