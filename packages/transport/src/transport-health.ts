import type { Health, Runtime } from '@quorate/runtime';
import { HealthTracker, worstHealth } from '@quorate/runtime/internal';
import type { DownReason, Link, NodeId } from './contract.js';
import { TransportError } from './errors.js';

/** The health of a transport: that of its link, and `degraded` while a known peer is lost. */
export class TransportHealth {
  /** `stalled` unless the transport is open. */
  readonly life: HealthTracker;
  readonly #peers: HealthTracker;
  readonly #link: Link;
  readonly #lost = new Set<NodeId>();

  constructor(runtime: Runtime, link: Link) {
    this.#link = link;
    this.life = new HealthTracker(runtime);
    this.life.stopped();
    // The death of a peer is no reason to restart this node.
    this.#peers = new HealthTracker(runtime, { stalledAfterMs: Number.POSITIVE_INFINITY });
  }

  up(peer: NodeId): void {
    if (this.#lost.delete(peer)) this.#update();
  }

  down(peer: NodeId, reason: DownReason): void {
    if (reason === 'closed') return;
    this.#update();
    this.#lost.add(peer);
    const message = `the session with ${JSON.stringify(peer)} ended: ${reason}`;
    this.#peers.failed(new TransportError('PEER_DOWN', message, { definite: false, peer }));
  }

  health(): Health {
    this.#update();
    const link = this.#link.health?.();
    // A link in trouble knows why its peers are lost.
    const peers = link === undefined || link.status === 'working' ? this.#peers.health() : undefined;
    return worstHealth(this.life.health(), peers, link);
  }

  /** A peer that the link has forgotten is no longer missed. */
  #update(): void {
    const known = new Set(this.#lost.size === 0 ? [] : this.#link.peers().map(({ id }) => id));
    for (const peer of this.#lost) if (!known.has(peer)) this.#lost.delete(peer);
    if (this.#lost.size === 0) this.#peers.succeeded();
  }
}
