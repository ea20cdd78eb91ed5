import { abortable, deadline, DeadlineError, type Runtime } from '@quorate/runtime';
import type { NodeId } from '@quorate/transport';
import type { ConsensusCore, CoreStatus } from '../contract.js';
import { refusal, ReplicatedLogError } from '../errors.js';
import type { StatusStream } from './status-stream.js';

/** The node as a {@link HandOver} sees it. */
export interface HandOverHost<M, S extends CoreStatus> {
  readonly core: ConsensusCore<M, S>;
  readonly statuses: StatusStream<S>;
  readonly runtime: Runtime;
  /** Tells the node that the core may have new effects. */
  wake(): void;
}

/** Hands leadership to another node, and waits for the outcome. */
export class HandOver<M, S extends CoreStatus> {
  constructor(private readonly host: HandOverHost<M, S>) {}

  /** Begins a hand-over, which the core gives up after an election timeout. Returns false if the core refuses it. */
  begin(to: NodeId): boolean {
    const { core } = this.host;
    core.transferLeadership(to);
    this.host.wake();
    return core.status().transferee === to;
  }

  /** Resolves when `to` leads. */
  async to(to: NodeId, timeoutMs: number, signal: AbortSignal | undefined): Promise<void> {
    const { core, runtime } = this.host;
    const { leader: own, membership } = core.status();
    if (own !== core.id) throw refusal('not-leader', own);
    if (to === core.id) return;
    if (!membership.voters.includes(to) || membership.witnesses?.includes(to) === true) {
      throw refusal('config-invalid', core.id, `${JSON.stringify(to)} is not a voter that may lead`);
    }
    const limit = deadline(runtime, timeoutMs, { signal, what: 'the hand-over' });
    try {
      limit.signal.throwIfAborted();
      if (!this.begin(to)) {
        throw refusal('unreachable', core.id, `${JSON.stringify(to)} was not heard of lately`);
      }
      const leader = await this.#end(limit.signal);
      if (leader === to) return;
      const message = `${JSON.stringify(to)} did not take over within an election timeout`;
      throw new ReplicatedLogError('UNREACHABLE', message, { definite: false, leader });
    } catch (cause) {
      if (cause instanceof ReplicatedLogError) throw cause;
      core.transferLeadership(core.id);
      const late = cause instanceof DeadlineError;
      const message = `${JSON.stringify(to)} did not take over ${late ? 'in time' : 'so far'}; it still may`;
      throw new ReplicatedLogError(late ? 'TIMEOUT' : 'ABORTED', message, { definite: false, cause });
    } finally {
      limit[Symbol.dispose]();
    }
  }

  /**
   * Hands over to any node that can lead, if this node leads, so that the others need not wait for an election timeout.
   */
  async toAnybody(timeoutMs: number, signal: AbortSignal): Promise<void> {
    const { core, runtime } = this.host;
    core.transferLeadership();
    if (core.status().transferee === undefined) return;
    this.host.wake();
    const limit = deadline(runtime, timeoutMs, { signal, what: 'the hand-over' });
    await this.#end(limit.signal).catch(() => {
      // The others elect one by themselves.
    });
    limit[Symbol.dispose]();
  }

  /** Waits until the hand-over has ended, and returns who leads then. */
  async #end(signal: AbortSignal): Promise<NodeId | undefined> {
    const statuses = this.host.statuses.watch()[Symbol.asyncIterator]();
    try {
      for (;;) {
        const next = await abortable(statuses.next(), signal);
        if (next.done === true) throw refusal('closed');
        const { leader, transferee } = next.value;
        if (leader !== undefined && transferee === undefined) return leader;
      }
    } finally {
      void statuses.return?.();
    }
  }
}
