import { linkSignals } from '@quorate/runtime';
import { CLOSE_GRACE_MS, type Loop, type Turn } from '@quorate/runtime/internal';
import { type RequestOptions, TransportError } from '@quorate/transport';
import { announcement, type PullAnswer, pullAnswer, pullRequest, surveyRequest } from '../core/messages.js';
import { ReplicationError } from '../errors.js';
import { PullDeadlines } from '../log/pull-deadlines.js';
import { PullHealth } from '../log/pull-health.js';
import { inBackground } from '../support/background.js';
import { recallPromises } from './campaign.js';
import { catchUp } from './catch-up.js';
import { compactIfDue } from './compaction.js';
import { StoreStall } from './store-stall.js';
import { reportLostWrites } from './lost-writes.js';
import type { KnownPrimary, NodeParts, NodeState } from './state.js';

/** This node's progress with the primary of one epoch. It outlasts a lost connection. */
interface Following {
  readonly epoch: number;
  readonly health: PullHealth;
  /** Both logs are the same up to here. Undefined while a page is being stored, which may fail after it has cut the log. */
  agreed?: number | undefined;
  /** The primary's last entry when this began. Nothing that this node acknowledged before and still counts is later. */
  owed?: number;
}

/** Copies the log of the known primary, until the node is closed. */
export class PrimaryFollower<T> {
  readonly #storeStall: StoreStall;
  readonly #loop: Loop;
  readonly #deadlines: PullDeadlines;
  /** Aborts when another primary is heard, so that the node does not wait for the deadline of a pull from the former one. */
  #superseded = new AbortController();
  /** Whether the members have told what this node may have promised before its store changed. */
  #hasRecalled = false;
  #following: Following | undefined;
  #primaryLast = 0;
  #commit = 0;

  /** `onAnswer` is called whenever an answer of the primary is stored. */
  constructor(
    private readonly parts: NodeParts<T>,
    private readonly state: NodeState,
    private readonly onAnswer: () => void,
  ) {
    const { runtime, transport, heartbeatMs, suspectMs } = parts.group;
    this.#deadlines = new PullDeadlines(runtime, heartbeatMs + suspectMs, (id, options) =>
      transport.request(id, 'survey', surveyRequest.encode({ epoch: 0, leased: false }), options),
    );
    this.#storeStall = new StoreStall(parts.group, parts.log);
    this.#loop = inBackground(parts.group, {
      what: 'following the primary',
      turn: (turn) => this.#follow(turn),
    });
  }

  /** The primary's last entry, as of its last answer. */
  get primaryLast(): number {
    return this.#primaryLast;
  }

  /** The commit of a primary, as far as this log agrees with it. The notes only get it with the next entries. */
  get commit(): number {
    return this.#commit;
  }

  /** An error while the entries of the primary do not arrive, or arrive too slowly. */
  shortfall(): Error | undefined {
    const { primary } = this.state;
    if (primary === undefined) return undefined;
    const health = this.#following?.epoch === primary.epoch ? this.#following.health : undefined;
    return this.#deadlines.shortfall([primary.id]) ?? health?.shortfall();
  }

  /** Handles the heartbeat of a primary. */
  onHeartbeat(id: string, epoch: number): void {
    const { state } = this;
    const { group, log } = this.parts;
    const promised = Math.max(log.epoch, state.primary?.epoch ?? 0);
    if (epoch < promised) {
      group.transport.broadcast('promised', announcement.encode(promised), [id]);
      return;
    }
    state.heard();
    if (state.primary?.epoch === epoch) {
      if (!state.stopped.aborted && this.#storeStall.isStalled())
        group.transport.broadcast('held-up', announcement.encode(epoch), [id]);
      return;
    }
    state.leadership?.stop(`${id} leads epoch ${String(epoch)}`);
    state.primary = { id, epoch };
    this.#superseded.abort();
    this.#superseded = new AbortController();
    this.#loop.wake();
    state.changed.notifyAll();
  }

  stop(): Promise<void> {
    return this.#loop.stop(CLOSE_GRACE_MS);
  }

  async #follow(turn: Turn): Promise<number> {
    const { self, heartbeatMs, runtime } = this.parts.group;
    const { primary, stopped } = this.state;
    if (primary === undefined || primary.id === self || stopped.aborted) return Infinity;
    using wanted = linkSignals(stopped, this.#superseded.signal);
    if (this.#following?.epoch !== primary.epoch)
      this.#following = { epoch: primary.epoch, health: new PullHealth(primary.id, runtime) };
    const following = this.#following;
    try {
      await this.#pullFrom(primary, following, turn, wanted.signal);
      return 0;
    } catch (error) {
      if (wanted.signal.aborted && error instanceof TransportError) return 0;
      following.health.failed(error);
      this.state.failed(error);
      return Math.max(1, heartbeatMs * runtime.random());
    } finally {
      this.#storeStall.storing(false);
    }
  }

  /** Pulls the log of one primary for as long as it stays the primary, from a position at which both logs certainly agree. */
  async #pullFrom(
    primary: KnownPrimary,
    following: Following,
    turn: Turn,
    signal: AbortSignal,
  ): Promise<void> {
    const { parts, state } = this;
    const { log, keepEntries } = parts;
    const { transport } = parts.group;
    const { epoch } = primary;
    // With the promise of a later epoch, this node may have copied a candidate's log since.
    let agreed = (log.epoch <= epoch ? following.agreed : undefined) ?? log.notes.commit;
    while (state.primary === primary && !signal.aborted && !turn.signal.aborted) {
      if (log.lineage.behind === true && !log.wentBack && !this.#hasRecalled) {
        await this.#recall();
        if (log.epoch > epoch && state.primary === primary) state.primary = undefined;
        continue;
      }
      const question = pullRequest.encode({ epoch, after: agreed, complete: log.complete });
      this.#storeStall.pulling();
      const request = async (options: RequestOptions): Promise<PullAnswer | undefined> =>
        pullAnswer.decode(await transport.request(primary.id, 'pull', question, options));
      const answer = await this.#deadlines.pull(primary.id, request, (page) => page, signal);
      if (state.primary !== primary) return;
      if (answer === undefined) {
        state.primary = undefined;
        return;
      }
      state.heard();
      this.#primaryLast = answer.last;
      this.#storeStall.storing(true);
      following.agreed = undefined;
      agreed = await catchUp(log, epoch, agreed, answer, (entries) => reportLostWrites(parts, entries));
      following.agreed = agreed;
      following.health.stored(agreed, answer.last);
      this.#commit = Math.min(answer.commit, agreed);
      if (agreed >= (following.owed ??= answer.last)) await log.caughtUp();
      turn.progress();
      this.onAnswer();
      state.changed.notifyAll();
      await compactIfDue(log, keepEntries, answer.reaped);
    }
  }

  async #recall(): Promise<void> {
    const { group, log, lease } = this.parts;
    this.#hasRecalled = await recallPromises(group, log, lease !== undefined);
    if (!this.#hasRecalled)
      throw new ReplicationError(
        'NO_PRIMARY',
        `the store of ${group.self} is new or set back, and too few members answer to tell who may lead; start the others`,
      );
  }
}
