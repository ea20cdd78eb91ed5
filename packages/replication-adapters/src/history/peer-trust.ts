/**
 * Decides whom a node may talk to, and whether its own store can be trusted.
 *
 * Before two nodes exchange anything, they exchange handshakes, and again whenever one has opened its store anew.
 * core/lineage.ts has the rules.
 */
import { DeadlineError, type Runtime } from '@quorate/runtime';
import { type Transport, TransportError } from '@quorate/transport';
import { Condition } from '../support/condition.js';
import {
  adoption,
  awaitsPlacement,
  type Handshake,
  decodeHandshake,
  encodeHandshake,
  foundOrigin,
  isBeyond,
  isOutdated,
  LEVEL,
  mergeSweeps,
  type Relation,
  relationOf,
  sweepOf,
  type Trace,
} from '../core/lineage.js';
import { activeOf, isLater } from '../core/roster.js';
import { RosterState } from '../members/roster-state.js';
import { randomName } from '../support/random-name.js';
import { ReplicationError } from '../errors.js';
import type { FailureReporter } from '../support/failures.js';
import type { ReplicaLog } from '../log/replica-log.js';
import { foreignStore, outdatedStore, foreignMember, storeWentBack } from '../log/store-errors.js';
import type { Writer } from './writer.js';

/** The parts of a {@link PeerTrust}. */
export interface PeerTrustParts {
  readonly transport: Transport;
  readonly log: ReplicaLog;
  /** The members until they change at run time. A node that waits to be added is not among them. */
  readonly members: readonly string[];
  readonly report: FailureReporter;
  /** Whether all logs of the group begin alike. */
  readonly hasOneLog: boolean;
}

/** The knowledge of one peer. Without a handshake it does not run this group at the moment. */
interface View {
  readonly handshake?: Handshake;
  /** The highest count of writes of its store before its present life. */
  readonly earlierCount?: number;
}

const ANSWER_MS = 2_000;
/** How long a node that starts with data waits for members: for the first, and then for the rest. */
const FIRST_MEMBER_MS = 1_000;
const OTHER_MEMBERS_MS = 200;

/** The relations of one node to its peers, for as long as its store stays open. */
export class PeerTrust extends RosterState {
  readonly #runtime: Runtime;
  readonly #views = new Map<string, View>();
  /** The last view with a handshake. It tells whether a peer that restarts comes back with an earlier copy of its store. */
  readonly #lastViews = new Map<string, View>();
  readonly #greetings = new Map<string, Promise<Handshake | undefined>>();
  /** Peers that have said how far they have seen this store. */
  readonly #answered = new Set<string>();
  /** Peers that have seen this store further than it was found. */
  readonly #witnesses = new Set<string>();
  readonly #news: Condition;
  #writer: Writer | undefined;
  /** The store as it was found. */
  #found: Trace & { readonly writer?: string | undefined };
  #isSettled: boolean;
  #metSameOrigin = false;
  #outdated: ReplicationError | undefined;
  /** Called when the store turns out to lack writes. */
  onBehind: (() => void) | undefined;

  constructor(private readonly parts: PeerTrustParts) {
    super(parts.log, parts.transport.self, parts.members);
    const { transport, log } = parts;
    this.#runtime = transport.runtime;
    this.#news = new Condition(transport.runtime);
    this.#found = { count: log.count, writes: 0, seq: log.last.seq };
    this.#isSettled = log.last.seq === 0;
    if (isOutdated(log.lineage, log.lineage.swept)) parts.report((this.#outdated = outdatedStore()));
  }

  async tell(peers: readonly string[]): Promise<void> {
    const others = [...new Set(peers)].filter((id) => id !== this.parts.transport.self);
    await Promise.all(others.map((id) => this.#exchange(id)));
  }

  /** Begins to answer handshakes. */
  async start(writer: Writer | undefined): Promise<void> {
    const { transport, log } = this.parts;
    this.#writer = writer;
    // A store that was empty has a name that nobody has seen.
    if (writer !== undefined && !this.#isSettled) {
      const { writes } = writer.traceOf(transport.self, writer.name);
      this.#found = { count: log.count, writes, seq: log.last.seq, writer: writer.name };
    }
    if (this.#others.length === 0) {
      this.#isSettled = true;
      await this.#foundIfFirst();
    }
    transport.respond('hello', ({ from, body }) => this.#answer(from, decodeHandshake(body)));
    transport.onPeer(({ type, peer }) => {
      // An exchange from before this session will fail.
      this.#greetings.delete(peer);
      if (type === 'up' && this.#others.includes(peer)) void this.greet(peer);
    });
  }

  /**
   * Waits for the members to say whether the store is an earlier copy. Unless all of them deny it, the node writes under
   * a new name: a number that is used twice would make one of the two writes vanish.
   */
  async settle(signal: AbortSignal): Promise<void> {
    if (this.#isSettled) return;
    const runtime = this.#runtime;
    let dueMs = runtime.monotonic() + FIRST_MEMBER_MS;
    while (!this.#others.every((id) => this.#answered.has(id)) && runtime.monotonic() < dueMs) {
      if (this.#metSameOrigin) dueMs = Math.min(dueMs, runtime.monotonic() + OTHER_MEMBERS_MS);
      await this.#news.wait(Math.max(1, dueMs - runtime.monotonic()), signal);
      signal.throwIfAborted();
    }
    // A store that is refused stays as it is.
    if (this.refusal !== undefined) return;
    const isConfirmed = this.#others.every(
      (id) => this.#answered.has(id) && this.#relation(id) === 'same-origin',
    );
    if (!isConfirmed || this.#witnesses.size > 0 || this.parts.log.wentBack) await this.#writer?.rename();
    this.#isSettled = true;
    this.#news.notifyAll();
  }

  /** The reason why the node takes no calls. */
  get refusal(): ReplicationError | undefined {
    if (this.#outdated !== undefined || this.#metSameOrigin) return this.#outdated;
    const foreignPeers = this.#foreignPeers();
    return foreignPeers.length === 0 ? undefined : foreignStore(this.parts.log.lineage, foreignPeers);
  }

  /** Whether the store has proved to be the node's own, because a member shares its history or there is no other. */
  get isProven(): boolean {
    return this.#metSameOrigin || this.#others.length === 0;
  }

  /** Whether the store is too old to be used. */
  get isOutdated(): boolean {
    return this.#outdated !== undefined;
  }

  /** Whether calls may begin without {@link PeerTrust.admit}. */
  get isOpen(): boolean {
    return this.#isSettled && this.refusal === undefined;
  }

  /** Resolves when calls may begin. Rejects if the store is refused. */
  async admit(signal: AbortSignal): Promise<void> {
    for (;;) {
      const { refusal } = this;
      if (refusal !== undefined) throw refusal;
      if (this.#isSettled) return;
      if (signal.reason instanceof DeadlineError)
        throw new ReplicationError('NOT_CAUGHT_UP', 'this node is still checking its store with the members');
      signal.throwIfAborted();
      await this.#news.wait(FIRST_MEMBER_MS, signal);
    }
  }

  /** Whether data may be exchanged with a peer, as far as is known now. */
  trusts(peer: string): boolean {
    return this.isOpen && this.#isTrustedPeer(peer);
  }

  /** Like {@link PeerTrust.trusts}, but first finds out. */
  async meet(peer: string, signal: AbortSignal): Promise<boolean> {
    // An exchange in flight may have begun before the peer was up, or before either had an origin.
    if (!this.#isTrustedPeer(peer)) await this.#greetings.get(peer);
    if (!this.#isTrustedPeer(peer)) await this.greet(peer);
    return this.admit(signal).then(
      () => this.trusts(peer),
      () => false,
    );
  }

  /** Whether a peer has seen this store further than it was found. */
  hasSeenFurther(peer: string): boolean {
    return this.#witnesses.has(peer);
  }

  /** The last handshake of a member, this node included. */
  handshakeOf(member: string): Handshake | undefined {
    return member === this.parts.transport.self ? this.#handshake() : this.#views.get(member)?.handshake;
  }

  /** Exchanges handshakes with all members. */
  greetAll(): void {
    for (const id of this.#others) void this.greet(id);
  }

  /** Exchanges handshakes with a peer, or joins an exchange that is in flight. Never rejects. */
  greet(peer: string): Promise<Handshake | undefined> {
    let greeting = this.#greetings.get(peer);
    if (greeting === undefined) {
      greeting = this.#exchange(peer).finally(() => {
        if (this.#greetings.get(peer) === greeting) this.#greetings.delete(peer);
      });
      this.#greetings.set(peer, greeting);
    }
    return greeting;
  }

  /** The members without which a restored store cannot begin. */
  get awaited(): readonly string[] {
    const { began, origin } = this.parts.log.lineage;
    if (began !== 'restored' || origin !== undefined) return [];
    return this.#others.filter((id) => this.handshakeOf(id) === undefined);
  }

  /**
   * Tells every member of a sweep, once all have the deletions that it is for. Returns its number, which is 0 while the
   * group has no origin; undefined if a member was not reached.
   */
  async announceSweep(): Promise<number | undefined> {
    const { log, transport } = this.parts;
    const { self } = transport;
    const roster = this.roster;
    // A node that joins takes its numbers from one member, and could miss this one.
    if (roster.change !== undefined) return undefined;
    if (log.lineage.origin === undefined) return 0;
    // This store may have been set back, so the others may know higher numbers.
    const known = [self, ...this.#others].map((id) => sweepOf(this.handshakeOf(id)?.lineage.announced, self));
    const sweep = Math.max(...known) + 1;
    await log.amend({ announced: mergeSweeps(log.lineage.announced, [[self, sweep]]) });
    // Twice: a disk that was replaced during the first round may have taken over the numbers from before it.
    const isKnown = (await this.#tellAll(sweep)) && (await this.#tellAll(sweep));
    return isKnown && roster === this.roster ? sweep : undefined;
  }

  /** Has every member refuse stores from before a sweep. Its deletions may be forgotten if this returns true. */
  async finishSweep(sweep: number): Promise<boolean> {
    if (this.roster.change !== undefined) return false;
    if (sweep === 0) return true;
    const { log, transport } = this.parts;
    await log.amend({ swept: mergeSweeps(log.lineage.swept, [[transport.self, sweep]]) });
    return this.#tellAll(sweep);
  }

  async #tellAll(sweep: number): Promise<boolean> {
    // A node that joins is a member for the others before it is one for this node.
    const joining = this.parts.log.lineage.roster === undefined ? this.#views.keys() : [];
    const peers = [...new Set([...this.#others, ...joining])];
    const told = peers.map(async (id) => {
      const announced = (await this.#exchange(id, sweep))?.lineage.announced;
      const hasIt = this.trusts(id) && sweepOf(announced, this.parts.transport.self) >= sweep;
      return hasIt || !this.#others.includes(id);
    });
    return (await Promise.all(told)).every(Boolean);
  }

  async #exchange(peer: string, sweep?: number): Promise<Handshake | undefined> {
    const before = this.#views.get(peer);
    try {
      const question = encodeHandshake({ ...this.#handshake(), sweep });
      const handshake = decodeHandshake(
        await this.parts.transport.request(peer, 'hello', question, { timeoutMs: ANSWER_MS }),
      );
      await this.#learn(peer, handshake);
      return handshake;
    } catch (error) {
      this.parts.report(error);
      const hasNoHandler = error instanceof TransportError && error.code === 'NO_HANDLER';
      // The peer may have started and greeted this node meanwhile.
      if (hasNoHandler && this.#views.get(peer) === before) this.#views.set(peer, {});
      return undefined;
    }
  }

  async #answer(peer: string, handshake: Handshake): Promise<Uint8Array> {
    const { log } = this.parts;
    await this.#learn(peer, handshake);
    if (
      handshake.sweep !== undefined &&
      this.#outdated === undefined &&
      this.#relation(peer) === 'same-origin'
    )
      await log.amend({ announced: mergeSweeps(log.lineage.announced, [[peer, handshake.sweep]]) });
    if (!this.#answered.has(peer)) void this.greet(peer);
    const trace = handshake.writer === undefined ? undefined : this.#writer?.traceOf(peer, handshake.writer);
    const seen = { writes: 0, seq: 0, ...trace, count: this.#views.get(peer)?.earlierCount ?? 0 };
    return encodeHandshake({ ...this.#handshake(), seen });
  }

  /** Draws all conclusions from a handshake at once, and then stores them. */
  async #learn(peer: string, handshake: Handshake): Promise<void> {
    const { log, report } = this.parts;
    const wasForeign = this.#relation(peer) === 'foreign';
    this.#remember(peer, handshake);
    log.amendLater({ level: LEVEL });
    const writes: Promise<void>[] = [];
    const hadOrigin = log.lineage.origin !== undefined;
    if (!hadOrigin && this.#relation(peer) === 'pending') writes.push(this.#join(peer, handshake));
    const relation = this.#relation(peer);
    if (relation === 'foreign' && !wasForeign) report(this.refusal ?? foreignMember(peer));
    if (relation === 'same-origin') {
      this.#metSameOrigin = true;
      if (handshake.lineage.placed === true && awaitsPlacement(log.lineage))
        writes.push(log.amend({ placed: true }));
      if (handshake.lineage.origin !== undefined) writes.push(this.adopt(handshake.lineage.roster));
      if (!this.isOutside) this.#checkSweeps(handshake);
      if (this.#isEarlierCopy(peer, handshake))
        writes.push(log.amend({ behind: true }, handshake.seen?.count));
    }
    if (handshake.seen !== undefined) this.#answered.add(peer);
    writes.push(this.#foundIfFirst());
    this.#news.notifyAll();
    await Promise.all(writes);
    if (log.lineage.behind === true) this.onBehind?.();
    // Not joined with exchanges in flight, which carry the handshake from before.
    const { origin } = log.lineage;
    if (!hadOrigin && origin !== undefined) for (const id of this.#others) void this.#exchange(id);
  }

  /** Takes the origin of a member's handshake, if its group counts this node in. Otherwise it only learns that it is outside. */
  async #join(peer: string, { lineage, doubted }: Handshake): Promise<void> {
    const { log, transport } = this.parts;
    const { origin, roster } = lineage;
    const isInvited = roster !== undefined && activeOf(roster).includes(transport.self);
    if (origin === undefined || doubted || !(isInvited || this.#others.includes(peer))) return;
    const isMember = roster === undefined ? !this.isOutside : isInvited;
    // A member that was removed has missed the sweeps since.
    const isCurrent = roster === undefined || activeOf(roster).includes(peer);
    const takesOrigin = isMember && isCurrent && !isLater(log.lineage.roster, roster);
    await Promise.all([takesOrigin && log.amend(adoption(log.lineage, lineage)), this.adopt(roster)]);
  }

  #remember(peer: string, handshake: Handshake): void {
    const { handshake: last, earlierCount = 0 } = this.#lastViews.get(peer) ?? {};
    const view =
      last?.lineage.disk === handshake.lineage.disk
        ? {
            handshake,
            earlierCount: last.life === handshake.life ? earlierCount : Math.max(earlierCount, last.count),
          }
        : { handshake };
    this.#views.set(peer, view);
    this.#lastViews.set(peer, view);
  }

  #checkSweeps({ lineage: { swept } }: Handshake): void {
    const { log, report } = this.parts;
    if (swept === undefined || this.#outdated !== undefined) return;
    if (isOutdated(log.lineage, swept)) report((this.#outdated = outdatedStore()));
    // Stored with the next write, which at the latest is the one that forgets a deletion.
    else log.amendLater({ swept: mergeSweeps(log.lineage.swept, swept) });
  }

  /** Only a peer's first answer counts: later ones have seen the writes since the start. */
  #isEarlierCopy(peer: string, { seen }: Handshake): boolean {
    if (seen === undefined || this.#answered.has(peer) || this.#outdated !== undefined) return false;
    if (!isBeyond(seen, this.#found)) return false;
    if (this.#witnesses.size === 0 && !this.parts.log.wentBack) this.parts.report(storeWentBack(peer));
    this.#witnesses.add(peer);
    return true;
  }

  /** The first member founds the origin, so that there is only one. */
  async #foundIfFirst(): Promise<void> {
    const { log, members, transport } = this.parts;
    if (log.lineage.roster !== undefined) return;
    if (log.lineage.origin !== undefined || [...members].sort()[0] !== transport.self) return;
    const handshakes = members.flatMap((id) => this.handshakeOf(id) ?? []);
    if (handshakes.length < members.length || handshakes.some(({ lineage }) => lineage.origin !== undefined))
      return;
    if (handshakes.some((one) => handshakes.some((other) => relationOf(one, other) === 'foreign'))) return;
    const lineages = handshakes.map(({ lineage }) => lineage);
    const origin = foundOrigin(randomName(this.#runtime), lineages);
    await log.amend(adoption(log.lineage, { ...log.lineage, origin }));
  }

  #relation(peer: string): Relation | undefined {
    const view = this.#views.get(peer);
    if (view === undefined) return undefined;
    const { lineage } = this.parts.log;
    if (view.handshake !== undefined) return relationOf({ lineage, root: this.#root }, view.handshake);
    return lineage.began === 'restored' && lineage.origin === undefined ? 'pending' : 'same-origin';
  }

  /** Until the members change at run time, lists may differ, because operators restart the nodes with a new one. */
  #isTrustedPeer(peer: string): boolean {
    if (this.isOutside || this.#relation(peer) !== 'same-origin') return false;
    return this.parts.log.lineage.roster === undefined || this.#others.includes(peer);
  }

  get #others(): readonly string[] {
    return this.roster.others;
  }

  #foreignPeers(): readonly string[] {
    return this.#others.filter((id) => this.#relation(id) === 'foreign');
  }

  get #root(): string | undefined {
    return this.parts.hasOneLog ? this.parts.log.root : undefined;
  }

  #handshake(): Handshake {
    const { log, transport } = this.parts;
    const { lineage, life, count } = log;
    const foreignPeers = this.#metSameOrigin ? [] : this.#foreignPeers();
    return {
      lineage,
      root: this.#root,
      life,
      count,
      writer: this.#found.writer,
      reads: LEVEL,
      doubted:
        this.#outdated !== undefined ||
        transport.peers().some(({ id, up }) => up && foreignPeers.includes(id)),
      setBack: lineage.behind === true && log.isWhole,
      finished: this.finished,
    };
  }
}
