/*
 * The leader's care for members that have lost their logs.
 *
 * A leader never resends what a member has acknowledged to it, but a new leader begins without that knowledge. So a leader
 * hands its role over when a lost member follows it and gets no entries:
 *
 *   lost ──follows this leader──▶ waiting ──its log grows──▶ copying ──▶ whole
 *                                    └──for too long──▶ hand-over to a voter that has caught up, or else a report
 *
 * Each hand-over for a member makes its next wait longer, so a disk that keeps failing causes few elections.
 */
import type { Index, Term } from '@quorate/durable-log';
import type { NodeId } from '@quorate/transport';
import type { CoreStatus } from '../contract.js';
import type { Greeting } from '../core/cluster-format.js';
import { lostPeer, lostPeerWithoutSuccessor } from '../errors.js';
import type { ClusterGuard } from './cluster-guard.js';
import type { Troubles } from './troubles.js';

/** The node as {@link Refills} sees it. */
export interface RefillHost {
  readonly guard: ClusterGuard;
  readonly troubles: Troubles;
  status(): CoreStatus;
  /** Whether a hand-over would interrupt a snapshot's transfer, a change of members or the node's close. */
  isBusy(): boolean;
  /** Begins a hand-over, and returns whether the core has accepted it. */
  handOver(to: NodeId): boolean;
}

/** One loss of one member, in one term of this leader. */
interface Loss {
  readonly term: Term;
  /** The end of the member's log, as it last told. */
  last: Index;
  isCopying: boolean;
  waitedTicks: number;
  /** Whether the lack of a successor was reported. */
  isReported: boolean;
}

/** The first wait spans four greetings. With ticks of 50 ms, the waits are 2, 8, 32 and then 128 seconds. */
const MIN_WAIT_TICKS = 40;
const MAX_WAIT_TICKS = 2_560;
const WAIT_FACTOR = 4;
/** The hand-overs for a member are forgotten this long after the last one: an hour with ticks of 50 ms. */
const FORGET_TICKS = 72_000;

/** Lists lost members among a leader's troubles, and hands over if only another leader can refill them. */
export class Refills {
  readonly #host: RefillHost;
  readonly #losses = new Map<NodeId, Loss>();
  readonly #handOvers = new Map<NodeId, { readonly count: number; readonly atTick: number }>();
  #ticks = 0;

  constructor(host: RefillHost) {
    this.#host = host;
  }

  tick(status: CoreStatus): void {
    const { guard, troubles } = this.#host;
    this.#ticks++;
    for (const [peer, { atTick }] of this.#handOvers)
      if (this.#ticks - atTick >= FORGET_TICKS) this.#handOvers.delete(peer);
    const lost = status.leader === status.id ? guard.lostMembers(status) : new Map<NodeId, Greeting>();
    for (const peer of this.#losses.keys()) {
      if (lost.has(peer)) continue;
      this.#losses.delete(peer);
      troubles.over('lost-peer', peer);
    }
    for (const [peer, greeting] of lost) {
      troubles.lasts('lost-peer', () => lostPeer(peer), peer);
      const loss = this.#track(peer, greeting, status.term);
      const count = this.#handOvers.get(peer)?.count ?? 0;
      if (loss.waitedTicks < Math.min(MIN_WAIT_TICKS * WAIT_FACTOR ** count, MAX_WAIT_TICKS)) continue;
      loss.waitedTicks = 0;
      void this.#handOverFor(peer, loss, count);
    }
  }

  #track(peer: NodeId, { last, term: followed }: Greeting, term: Term): Loss {
    let loss = this.#losses.get(peer);
    if (loss?.term !== term || last < loss.last) {
      loss = { term, last, isCopying: false, waitedTicks: 0, isReported: false };
      this.#losses.set(peer, loss);
    }
    loss.isCopying ||= last > loss.last;
    loss.last = last;
    // A member in another term has not accepted this leader, because too few voters confirm it. It would accept no other.
    const isWaiting = followed === term && !loss.isCopying && !this.#host.isBusy();
    loss.waitedTicks = isWaiting ? loss.waitedTicks + 1 : 0;
    return loss;
  }

  async #handOverFor(peer: NodeId, loss: Loss, count: number): Promise<void> {
    const host = this.#host;
    const successors = await this.#successors();
    const { id, leader, term, transferee } = host.status();
    const isNeeded =
      leader === id && term === loss.term && this.#losses.get(peer) === loss && !loss.isCopying;
    if (!isNeeded || transferee !== undefined || host.isBusy()) return;
    // The successors take turns, because one may reach this node and still too few others.
    const first = count % Math.max(1, successors.length);
    for (const to of [...successors.slice(first), ...successors.slice(0, first)]) {
      if (!host.handOver(to)) continue;
      this.#handOvers.set(peer, { count: count + 1, atTick: this.#ticks });
      return;
    }
    if (!loss.isReported) host.troubles.report('lost-peer', lostPeerWithoutSuccessor(peer), peer);
    loss.isReported = true;
  }

  /** Asks the voters, and returns those that have caught up and may lead. None if those that answer could not elect one. */
  async #successors(): Promise<NodeId[]> {
    const { guard } = this.#host;
    const { id, term, commit, membership } = this.#host.status();
    const { voters, outgoing = [], witnesses = [] } = membership;
    const others = [...new Set([...voters, ...outgoing])].filter((voter) => voter !== id);
    const lasts = new Map<NodeId, Index>();
    await Promise.all(
      others.map(async (voter) => {
        const answer = await guard.ask(voter);
        if (answer?.term === term && !answer.isLost) lasts.set(voter, answer.last);
      }),
    );
    if (!guard.canElect(membership, (voter) => voter === id || lasts.has(voter))) return [];
    return voters.filter((voter) => !witnesses.includes(voter) && (lasts.get(voter) ?? -1) >= commit);
  }
}
