/** Takes a node through the steps of each change of members. Every node does so, and so a change outlives its caller. */
import {
  abortable,
  deadline,
  type Deadline,
  DeadlineError,
  linkSignals,
  type Runtime,
  sleep,
} from '@quorate/runtime';
import { type Loop, SerialQueue } from '@quorate/runtime/internal';
import { type AddressSharing, shareAddresses } from '@quorate/transport';
import { inBackground } from '../support/background.js';
import { compareBallots, isLater, nextStep, type RosterView, targetOf } from '../core/roster.js';
import type { ReplicationError } from '../errors.js';
import type { FailureReporter } from '../support/failures.js';
import type { ChangeMembersOptions, MemberChange, MemberStatus } from './contract.js';
import { type ProposalParts, Proposals } from './proposal.js';
import { serveMembers } from './remote.js';
import { type ChangeRequest, notAMember, readRequest, refused, unfinished } from './request.js';

/** The part that the node of a mode plays in a change. */
export interface ChangingNode {
  /** How far its copy has come, from 0 to 1; undefined once that is complete. */
  filling(): number | undefined;
  /** Does its work for a step. Returns false if it has to be asked again. */
  finishStep(roster: RosterView, signal: AbortSignal): boolean | Promise<boolean>;
}

/** The parts of a {@link MemberChanges}. */
export interface ChangeParts extends Omit<ProposalParts, 'isComplete'> {
  readonly node: ChangingNode;
  readonly report: FailureReporter;
}

const POLL_MS = 50;
const CONNECT_MS = 2_000;
/** The pause before a change that a promise of this node holds up is proposed again. */
const RESUME_MS = 1_000;

/** The changes of members, for as long as a node's store stays open. */
export class MemberChanges {
  readonly #runtime: Runtime;
  readonly #proposals: Proposals;
  readonly #loop: Loop;
  readonly #addresses: AddressSharing | undefined;
  readonly #stopped = new AbortController();
  /** Proposals of this node come one at a time, so that no two have the same ballot. */
  readonly #proposalQueue = new SerialQueue();
  #proposing = 0;

  constructor(private readonly parts: ChangeParts) {
    const { channels, membership, node, report } = parts;
    const { runtime } = channels;
    this.#runtime = runtime;
    this.#proposals = new Proposals({ ...parts, isComplete: () => node.filling() === undefined });
    this.#addresses = shareAddresses(channels, {
      channel: 'members',
      members: () => membership.roster.active,
    });
    this.#loop = inBackground(
      { runtime, report },
      { what: 'changing the members', turn: ({ signal }) => this.#step(signal) },
    );
    serveMembers(channels, {
      status: () => this.status(true),
      changeMembers: (...call) => this.change(...call),
    });
    membership.onRoster(() => {
      this.#loop.wake();
    });
  }

  /** See `GroupMember.changeMembers`. */
  async change(change: MemberChange, options: ChangeMembersOptions = {}): Promise<readonly string[]> {
    const { membership, channels } = this.parts;
    const request = readRequest(change, options);
    using stop = linkSignals(options.signal, this.#stopped.signal);
    using limit = deadline(this.#runtime, request.timeoutMs, { signal: stop.signal });
    const { signal } = limit;
    await membership.admit(signal);
    const isDone = (): boolean => {
      const members = targetOf(membership.roster.stored);
      const { add, remove } = request;
      return add.every((id) => members.includes(id)) && !remove.some((id) => members.includes(id));
    };
    try {
      if (!isDone()) {
        await this.#connected(request.add, limit);
        await this.#introduce(request, signal);
      }
      // Another change at the same time may win. Then this one follows it.
      do {
        const { active, stored } = membership.roster;
        const hasLeft =
          request.remove.includes(channels.self) && request.remove.every((id) => stored.left?.includes(id));
        if (hasLeft && stored.change === undefined && isDone()) break;
        if (!active.includes(channels.self)) throw notAMember(channels.self, active);
        if (!(await abortable(this.#propose(request), signal))) {
          await sleep(this.#runtime, 10 * POLL_MS * this.#runtime.random(), { signal });
          continue;
        }
        while (membership.roster.change !== undefined) await sleep(this.#runtime, POLL_MS, { signal });
      } while (membership.roster.change !== undefined || !isDone());
      return await this.#confirmed(request.remove, signal);
    } catch (error) {
      const isCutOff = error instanceof DeadlineError || error === this.#stopped.signal.reason;
      throw isCutOff ? unfinished(this.#waitingFor(), error) : error;
    }
  }

  /** See `GroupMember.status`. `isRunning` is false while the node is stopped. */
  status(isRunning: boolean): MemberStatus {
    const { membership, node, channels, log } = this.parts;
    const { sets, change, active } = membership.roster;
    const isUsable = isRunning && membership.refusal === undefined && active.includes(channels.self);
    // An empty store cannot tell whether its group has data.
    const isInformed =
      membership.isProven || log.lineage.origin !== undefined || log.lineage.began !== 'empty';
    const filling = isUsable && isInformed ? node.filling() : 0;
    const complete = filling === undefined && membership.isOpen;
    return {
      complete,
      progress: complete ? 1 : Math.min(filling ?? 1, 0.99),
      members: [...(sets[0] ?? [])],
      ...(change !== undefined && { change: { to: [...change.to], waitingFor: this.#waitingFor() } }),
    };
  }

  stop(reason: ReplicationError): Promise<void> {
    this.#stopped.abort(reason);
    this.#addresses?.stop();
    return this.#loop.stop(0);
  }

  /** Gives nodes that have just been started a moment to connect. */
  async #connected(nodes: readonly string[], limit: Deadline): Promise<void> {
    const { channels } = this.parts;
    const isUp = (id: string): boolean =>
      id === channels.self || channels.peers().some((peer) => peer.id === id && peer.up);
    const untilMs = this.#runtime.monotonic() + Math.min(CONNECT_MS, limit.remainingMs() / 2);
    while (!nodes.every(isUp) && this.#runtime.monotonic() < untilMs)
      await sleep(this.#runtime, POLL_MS, { signal: limit.signal });
  }

  /** Connects the new nodes to all future members. Throws `CHANGE_REFUSED` if two of them cannot reach each other. */
  async #introduce({ add, remove }: ChangeRequest, signal: AbortSignal): Promise<void> {
    if (this.#addresses === undefined || add.length === 0) return;
    const members = new Set([...targetOf(this.parts.membership.roster.stored), ...add]);
    const staying = [...members].filter((id) => !remove.includes(id));
    const problem = await abortable(this.#addresses.introduce(add, staying), signal);
    if (problem !== undefined) throw refused(problem);
  }

  /** Returns the members once most of them know that the change is over, so that the caller's own node may leave. */
  async #confirmed(leavers: readonly string[], signal: AbortSignal): Promise<readonly string[]> {
    const { membership } = this.parts;
    const { stored, active } = membership.roster;
    for (;;) {
      await abortable(membership.tell([...active, ...leavers]), signal);
      const behind = active.filter((id) => isLater(stored, membership.handshakeOf(id)?.lineage.roster));
      if (behind.length < active.length / 2) return [...active];
      await sleep(this.#runtime, POLL_MS, { signal });
    }
  }

  #propose(request: ChangeRequest): Promise<boolean> {
    this.#proposing++;
    const proposal = this.#proposalQueue.run(() => this.#proposals.propose(request));
    void proposal.catch(() => undefined).finally(() => this.#proposing--);
    return proposal;
  }

  async #step(signal: AbortSignal): Promise<number> {
    const { membership, log, node, channels } = this.parts;
    const { roster } = membership;
    const { change, stored } = roster;
    if (change === undefined || !roster.active.includes(channels.self)) return Infinity;
    if (!membership.isOpen || log.lineage.origin === undefined) return POLL_MS;
    const { promised } = log.lineage;
    if (compareBallots(promised, stored.ballot) > 0) {
      // A proposal has failed after it got promises. Its node proposes again, or any node does if that one was removed.
      const mustResume = !roster.others.includes(promised?.by ?? channels.self);
      if (mustResume && this.#proposing === 0) await this.#propose({ add: [], remove: [], force: false });
      return RESUME_MS * (0.5 + this.#runtime.random());
    }
    if (membership.finished !== roster.step) {
      if (!(await node.finishStep(roster, signal))) return POLL_MS;
      await membership.finish(roster);
    }
    if (membership.roster !== roster || this.#waitingFor().length > 0) return POLL_MS;
    await membership.announce(nextStep(stored, change));
    return 0;
  }

  #waitingFor(): readonly string[] {
    const { membership } = this.parts;
    const { active, step, change } = membership.roster;
    return change === undefined ? [] : active.filter((id) => membership.handshakeOf(id)?.finished !== step);
  }
}
