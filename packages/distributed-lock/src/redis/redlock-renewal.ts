/**
 * A renewal of Redlock, which also regains the votes that its holder lacks. Without that, each restart of a server would cost a
 * vote for good, and restarts in turn would cost the lock.
 *
 * A vote is regained only (1) after a majority has renewed the lock in this very round, (2) by a request that the server itself
 * refuses once half of that round's lease is over, (3) where no conflicting claim has the vote, and (4) before the release.
 *
 * **Mutual exclusion.** By (3) a server never has two conflicting votes, so two majorities still cannot exist at once. Regaining takes
 * nothing from anybody and gives nothing back, so it cannot weaken a majority that was counted.
 *
 * **A lost lock stays lost.** By (1) and (2) a vote is regained only while a majority is promised to the holder. Suppose that a rival
 * has had a majority. Every later majority of the former holder shares a server with it, so it needs a vote that was regained after
 * the rival's. The first such vote would need a majority that was promised after the rival's and has no regained vote: there is none.
 * The deadline is on the server's clock, because a request may be delayed or repeated for any time.
 *
 * **A released lock stays released.** A release cancels the renewals of its owner before it sends anything. So a request to regain is
 * either never sent, or precedes the release on its connection. If a server misses the release, its vote ends with the lease, as
 * any other would.
 */
import type { ClaimId, LockMode } from '@quorate/distributed-lock';
import { type Runtime, sleep } from '@quorate/runtime';
import type { NodeAnswer, RedlockNode } from './redlock-node.js';

const MAX_ATTEMPTS = 10;
const MAX_PAUSE_MS = 100;

/** The values of one round of renewing. */
export interface RenewalOptions {
  readonly claim: ClaimId;
  readonly leaseMs: number;
  readonly quorum: number;
  readonly runtime: Runtime;
}

/** One round of renewing. It outlives the decision, because the server without a vote may be the last to answer. */
export class Renewal {
  readonly #options: RenewalOptions;
  readonly #startedAtMs: number;
  readonly #cancelled = new AbortController();
  readonly #regains: Promise<void>[] = [];
  /** The servers without a vote that were not yet asked for one, with their time when they said so. */
  readonly #missing = new Map<RedlockNode, number>();
  #renewed = 0;
  #mode: LockMode | undefined;

  constructor(options: RenewalOptions) {
    this.#options = options;
    this.#startedAtMs = options.runtime.monotonic();
  }

  get owner(): string {
    return this.#options.claim.owner;
  }

  /** Renews the vote of one server. Votes that are regained count from the next round on. */
  async ask(node: RedlockNode, timeoutMs: number): Promise<NodeAnswer> {
    const { claim, leaseMs, quorum } = this.#options;
    const answer = await node.renew(claim, leaseMs, timeoutMs);
    if ('mode' in answer) {
      this.#renewed++;
      this.#mode = answer.mode;
    } else this.#missing.set(node, answer.serverMs);
    if (this.#renewed >= quorum && this.#mode !== undefined) this.#regainMissing(this.#mode, timeoutMs);
    return 'mode' in answer ? 'yes' : 'no';
  }

  /** Resolves when the requests to regain that were sent so far have ended. */
  async regained(): Promise<void> {
    await Promise.all(this.#regains);
  }

  /** Nothing is sent to regain a vote after this. */
  cancel(): void {
    this.#cancelled.abort();
  }

  #regainMissing(mode: LockMode, timeoutMs: number): void {
    const { leaseMs, runtime } = this.#options;
    // The server read its clock before now, so its deadline comes no later than ours. The other half covers the drift of clocks.
    const leftMs = leaseMs / 2 - (runtime.monotonic() - this.#startedAtMs);
    if (leftMs <= 0) return;
    for (const [node, serverMs] of this.#missing) {
      const regain = this.#regain(node, mode, Math.floor(serverMs + leftMs), timeoutMs);
      // After a failure the next renewal tries again.
      this.#regains.push(regain.catch(() => undefined));
    }
    this.#missing.clear();
  }

  /** Tries several times, because each waiter that polls has the free vote for a moment. */
  async #regain(node: RedlockNode, mode: LockMode, untilServerMs: number, timeoutMs: number): Promise<void> {
    const { claim, leaseMs, runtime } = this.#options;
    const { signal } = this.#cancelled;
    const vote = { key: claim.key, owner: claim.owner, mode, leaseMs };
    for (let attempt = 1; ; attempt++) {
      if ((await node.regain(vote, untilServerMs, timeoutMs, signal)) || attempt === MAX_ATTEMPTS) return;
      await sleep(runtime, runtime.random() * Math.min(leaseMs / 50, MAX_PAUSE_MS), {
        signal,
        keepAlive: false,
      });
    }
  }
}
