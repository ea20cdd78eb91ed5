import { abortable, DeadlineError, identifierOption } from '@quorate/runtime';
import { SerialQueue } from '@quorate/runtime/internal';
import { formatHlc, type HlcClock, VersionVector } from '@quorate/logical-clocks';
import type { RequestOptions } from '@quorate/transport';
import { setMaxListeners } from 'node:events';
import type { OwnCopy } from '../history/group-source.js';
import { encodeValue, limited } from '../support/call.js';
import { Condition } from '../support/condition.js';
import type {
  CallOptions,
  ReadLevel,
  ReadResult,
  Replicated,
  WriteOptions,
  WriteResult,
} from '../contract.js';
import {
  type CausalChange,
  causalPull,
  causalRange,
  type CausalRange,
  decodeChange,
  dotOf,
  encodeChange,
  replaces,
} from '../core/causal.js';
import type { RosterView } from '../core/roster.js';
import { ExpiryQueue } from '../data/expiry-queue.js';
import { expiryOfWrite, refuseContext } from '../data/input.js';
import { versionConflict } from '../data/source.js';
import { EPOCH, nameDisk, renameDisk } from '../log/disk.js';
import { ReplicationError } from '../errors.js';
import type { Writer } from '../history/writer.js';
import type { NodeOf } from '../history/replicas.js';
import { membersMissing, withoutCopy } from '../history/service-health.js';
import type { CausalNotes } from '../log/notes.js';
import { PageSender } from '../log/page-sender.js';
import { PullDeadlines } from '../log/pull-deadlines.js';
import { PullHealth } from '../log/pull-health.js';
import { appliedByAll, askApplied, tellApplied } from './all-applied.js';
import { clockOf } from './clock.js';
import { Compaction } from './compaction.js';
import { CopySource } from './copy-source.js';
import { CausalData, expiryDelay, type OwnChange, unsupported } from './data.js';
import { followMembers } from './followers.js';
import type { CausalParts } from './parts.js';
import { CausalRefill } from './refill.js';
import { formatApplied, parseApplied, tokenWith } from './tokens.js';

interface QueuedChange {
  readonly own: OwnChange;
  /** Undefined if its condition failed. */
  readonly stored: PromiseWithResolvers<CausalChange | undefined>;
}

/** How long a node holds back its answer while it has nothing new. */
const POLL_MS = 1_000;
const ANSWER_MS = 2_000;

/**
 * A node of a causal group. It takes writes at once, and pulls the logs of all other members. core/causal.ts explains
 * why effects never come before their causes.
 */
export class CausalNode<T> implements NodeOf<Replicated<T>>, Writer {
  readonly #closing = new AbortController();
  readonly #changed: Condition;
  /** Changes wait here while earlier ones are being stored. */
  readonly #queue: QueuedChange[] = [];
  readonly #turns = new SerialQueue();
  #notes: CausalNotes;
  #applied: VersionVector;
  /** The highest number of a change that was seen of each disk. It may be above what is applied. */
  readonly #highest = new Map<string, number>();
  readonly #compaction: Compaction;
  readonly #refill: CausalRefill;
  readonly #pages: PageSender;
  readonly #deadlines: PullDeadlines;
  readonly #pulls = new Map<string, PullHealth>();
  /** While this disk is new: the member that it copies, and the members that are new as well. */
  readonly #source: CopySource;
  readonly #alsoNew = new Set<string>();
  #stopFollowing: (() => Promise<void>) | undefined;
  #clock: HlcClock;
  readonly #expiring = new ExpiryQueue((key) => expiryDelay(key, this.parts));
  readonly data: CausalData<T>;

  private constructor(
    private readonly parts: CausalParts<T>,
    private disk: string,
  ) {
    this.#clock = clockOf(disk, parts.runtime);
    setMaxListeners(0, this.#closing.signal);
    this.#changed = new Condition(parts.runtime);
    this.#notes = parts.log.notes.causal ?? { ready: this.#others.length === 0, applied: '', pulled: {} };
    this.#applied = parseApplied(this.#notes.applied);
    this.#refill = new CausalRefill(parts);
    this.#source = new CopySource(parts, this.#closing.signal);
    this.#pages = new PageSender(parts.log, parts.runtime, ANSWER_MS);
    this.#deadlines = new PullDeadlines(parts.runtime, POLL_MS + ANSWER_MS, (id, options) =>
      askApplied(parts.transport, id, options),
    );
    this.#compaction = new Compaction(parts, {
      applied: () => this.#applied,
      notes: () => this.#notes,
      inTurn: (work) => this.#turns.run(work),
    });
    this.data = new CausalData(parts, {
      stopped: this.#closing.signal,
      expiring: this.#expiring,
      writer: () => this.disk,
      reach: (wanted, signal) => this.#until(signal, () => this.#isWhole() && this.#applied.descends(wanted)),
      get: (key) => this.#get(key),
      store: (...call) => this.#enqueue(...call),
      tokenWith: (changes) => tokenWith(this.#applied, this.#notes.applied, changes),
    });
  }

  static async open<T>(parts: CausalParts<T>): Promise<CausalNode<T>> {
    const { log, runtime, transport } = parts;
    const node = new CausalNode<T>(parts, await nameDisk(log, transport.self, runtime));
    for (let after = 0; after < log.last.seq;) {
      const page = await log.pageAfter(after);
      for (const { key, value } of page) {
        if (key === '') continue;
        const change = value && decodeChange(value);
        if (change !== undefined) node.#observe(change);
        node.#stored(key, change);
      }
      after = page.at(-1)?.seq ?? log.last.seq;
    }
    node.data.start();
    transport.respond('pull', ({ from, body, signal }) => node.#answer(from, body, signal));
    tellApplied(parts, () => node.#applied);
    node.#stopFollowing = followMembers(parts, (member) => node.#follow(member));
    return node;
  }

  get #others(): readonly string[] {
    return this.parts.membership.roster.others;
  }

  get writer(): Writer {
    return this;
  }

  get name(): string {
    return this.disk;
  }

  traceOf(member: string, disk: string): { readonly writes: number; readonly seq: number } {
    const pulled = this.#notes.pulled[member];
    return { writes: this.#highestOf(disk), seq: pulled?.disk === disk ? pulled.after : 0 };
  }

  /** The members read the log of a new name from its beginning. */
  async rename(): Promise<void> {
    const { log, transport, runtime } = this.parts;
    const latest = this.#clock.now();
    this.disk = await renameDisk(log, transport.self, runtime);
    this.#clock = clockOf(this.disk, runtime);
    this.#clock.observe(latest);
  }

  async groupData(options: CallOptions): Promise<OwnCopy> {
    await limited(this.parts, this.#closing.signal, options, async (limit) => {
      const wanted = await appliedByAll(this.parts, limit);
      await this.#until(limit.signal, () => this.#isWhole() && this.#applied.descends(wanted));
    });
    return { kind: 'own copy', confirm: () => this.parts.log.check().then(() => true) };
  }

  filling(): number | undefined {
    return this.#isWhole() ? undefined : this.#refill.progress;
  }

  sources(): readonly string[] | undefined {
    if (this.#notes.gap !== undefined) return this.#others;
    return this.#refill.isDue ? this.#refill.unread : undefined;
  }

  async finishStep(roster: RosterView): Promise<boolean> {
    // A leaver takes no more writes, and those in its queue are in its log before the others read that to the end.
    await this.#turns.settled();
    if (!roster.stays) return true;
    // The member that was away may be the last other one.
    if (roster.others.length === 0) await this.#finishRefill();
    return this.#isWhole() && (roster.change?.stage !== 'syncing' || this.#refill.hasReadAllIn(roster));
  }

  trouble(): Error | undefined {
    if (this.#refill.isDue) return this.#notCaughtUp();
    if (this.#notes.ready) return undefined;
    return this.#source.isChosen ? this.#notCaughtUp() : withoutCopy(this.#notCaughtUp());
  }

  shortfall(away: readonly string[]): Error | undefined {
    return (
      membersMissing(away, 'it exchanges no writes with them') ??
      this.#deadlines.shortfall(this.#others) ??
      this.#others.map((id) => this.#pulls.get(id)?.shortfall()).find((error) => error !== undefined) ??
      this.#pages.shortfall()
    );
  }

  async write(key: string, value: T, options: WriteOptions = {}): Promise<WriteResult> {
    return this.#change(key, encodeValue(this.parts.codec, key, value, this.parts.maxValueBytes), options);
  }

  delete(key: string, options: WriteOptions = {}): Promise<WriteResult> {
    return this.#change(key, undefined, options);
  }

  async read(
    key: string,
    options: CallOptions & { readonly level?: ReadLevel } = {},
  ): Promise<ReadResult<T>> {
    return this.data.read(identifierOption('key', key), options);
  }

  async stop(reason: ReplicationError): Promise<void> {
    this.#closing.abort(reason);
    await Promise.all([this.#stopFollowing?.(), this.#expiring.stop()]);
    await this.#turns.settled();
  }

  // Writes.

  async #change(key: string, value: Uint8Array | undefined, options: WriteOptions): Promise<WriteResult> {
    identifierOption('key', key);
    if (options.ack !== undefined)
      throw unsupported('acknowledges when this node has a write, without `ack`');
    if (options.ifVersion !== undefined)
      throw unsupported('has no order of writes for `ifVersion`; use the mode primary');
    refuseContext(options, 'causal');
    return this.data.write(
      key,
      value,
      expiryOfWrite(options, value === undefined, this.parts.runtime),
      options,
    );
  }

  async #enqueue(own: OwnChange, signal: AbortSignal): Promise<WriteResult> {
    await this.#until(signal, () => this.#notes.ready);
    this.parts.membership.checkServing();
    const stored = Promise.withResolvers<CausalChange | undefined>();
    this.#queue.push({ own, stored });
    void this.#turns.run(() => this.#store());
    const change = await abortable(stored.promise, signal).catch((cause: unknown) => {
      const what = `the store did not say whether it has ${JSON.stringify(own.key)}`;
      throw new ReplicationError('UNKNOWN_OUTCOME', what, { cause });
    });
    if (change === undefined) throw versionConflict(own.key);
    const token = tokenWith(this.#applied, this.#notes.applied, [change]);
    return { token, version: formatHlc(change.at), degraded: false };
  }

  /** Stores all queued changes in one step. */
  async #store(): Promise<void> {
    const batch = this.#queue.splice(0);
    if (batch.length === 0) return;
    try {
      const refused = await this.data.conflictsAmong(batch.map(({ own }) => own));
      let counter = this.#highestOf(this.disk);
      const changes = batch.flatMap(({ own, stored }) => {
        const { key, value, expiresAtMs, expired } = own;
        if (!refused.has(own))
          return {
            key,
            stored,
            change: { at: this.#clock.now(), counter: ++counter, value, expiresAtMs, expired },
          };
        stored.resolve(undefined);
        return [];
      });
      if (changes.length === 0) return;
      this.#highest.set(this.disk, counter);
      await this.#extend(changes, this.#applied.with(this.disk, counter));
      for (const { stored, change } of changes) stored.resolve(change);
    } catch (error) {
      for (const { stored } of batch) stored.reject(error);
    }
  }

  async #extend(
    changes: readonly { readonly key: string; readonly change: CausalChange; readonly bytes?: Uint8Array }[],
    applied: VersionVector,
    notes: Partial<CausalNotes> = {},
  ): Promise<void> {
    const causal = { ...this.#notes, ...notes, applied: formatApplied(applied) };
    const entries = changes.map(({ key, change, bytes }) => ({
      atMs: change.at.wall,
      key,
      // A pulled change is copied, because a store that keeps it would keep its whole message.
      value: bytes === undefined ? encodeChange(change) : new Uint8Array(bytes),
    }));
    // Notes that a crash may lose need no write of their own: they are pulled again.
    const mustStore =
      entries.length > 0 || causal.ready !== this.#notes.ready || causal.gap !== this.#notes.gap;
    const isNews = mustStore || causal.applied !== this.#notes.applied;
    if (mustStore) {
      const extended = changes.some(({ change }) => (change.expiresAtMs ?? change.expired) !== undefined);
      await this.parts.log.extend(EPOCH, entries, { causal, ...(extended && { extended }) });
    }
    this.#notes = causal;
    this.#applied = applied;
    for (const { key, change } of changes) this.#stored(key, change);
    // An empty answer must not end the members' waits for news, or idle nodes would poll each other without a pause.
    if (isNews) this.#changed.notifyAll();
  }

  // Following the other members.

  async #follow(member: string): Promise<number> {
    // A pull that began before the two had met says nothing about the member.
    const hadMet = this.parts.membership.trusts(member);
    const health = this.#pulls.get(member) ?? new PullHealth(member, this.parts.runtime);
    this.#pulls.set(member, health);
    try {
      const hasMore = await this.#pullFrom(member, health);
      await this.#finishRefill();
      if (hasMore) return 0;
    } catch (error) {
      if (hadMet) this.#refill.note(member, 'failed');
      this.#source.failed(member);
      health.failed(error);
      if (!this.#closing.signal.aborted) this.parts.report(error);
    }
    return (POLL_MS / 4) * (0.5 + this.parts.runtime.random());
  }

  async #finishRefill(): Promise<void> {
    const { log } = this.parts;
    const { isDue, isFinal } = this.#refill;
    const hasEnded = isDue ? this.#refill.isDone : log.lineage.provisional === true && isFinal;
    if (!this.#notes.ready || !hasEnded) return;
    await log.caughtUp(isFinal);
    this.#changed.notifyAll();
  }

  /** Applies the next changes of a member. Returns false if it has to be asked again later. */
  async #pullFrom(member: string, health: PullHealth): Promise<boolean> {
    const copying = !this.#notes.ready;
    if (copying && !(await this.#source.check(member))) return false;
    const known = this.#notes.pulled[member] ?? { disk: '', after: 0 };
    const { roster } = this.parts.membership;
    const question = causalPull.encode({ ...known, applied: this.#applied });
    const request = async (options: RequestOptions): Promise<CausalRange> =>
      causalRange.decode(await this.parts.transport.request(member, 'pull', question, options));
    const answer = await this.#deadlines.pull(member, request, ({ range }) => range, this.#closing.signal);
    if (answer.range === undefined) {
      this.#alsoNew.add(member);
      this.#source.drop(member);
      health.stored(0, 0);
      this.#refill.note(member, 'new');
      this.#refill.reached(member, roster, 0, 0);
      // Nobody has any data: this is a new group.
      if (copying && this.#alsoNew.size === this.#others.length)
        await this.#turns.run(() => this.#extend([], this.#applied, { ready: true }));
      return false;
    }
    this.#alsoNew.delete(member);
    this.#source.answered(member);
    const isFirstPage = known.disk !== answer.disk || known.after === 0;
    await this.#turns.run(async () => {
      if (copying !== !this.#notes.ready) return;
      if (copying && !this.#source.is(member, answer.disk)) {
        if (!this.#source.allows(member)) return;
        await this.#beginCopy(member, answer.disk);
        if (!isFirstPage) return;
      }
      await this.#apply(member, answer, copying);
    });
    const pulled = this.#notes.pulled[member];
    if (pulled?.disk === answer.disk) {
      this.#refill.reached(member, roster, pulled.after, answer.range.last);
      health.stored(pulled.after, answer.range.last);
    }
    await this.#compaction.run();
    return true;
  }

  /** Empties the log for a copy. Keys left over from an earlier, incomplete copy may have been deleted since. */
  async #beginCopy(member: string, disk: string): Promise<void> {
    const { log } = this.parts;
    this.#source.set(undefined);
    if (log.last.seq > 1) {
      await log.cut(EPOCH, log.last, 1);
      // The present name may have been cut off with them.
      await this.rename();
    }
    this.#compaction.clear();
    this.#notes = { ...this.#notes, pulled: {} };
    this.#pulls.clear();
    this.#source.set({ member, disk });
  }

  async #apply(member: string, { disk, applied, range }: CausalRange, copying: boolean): Promise<void> {
    if (range === undefined) return;
    const known = this.#notes.pulled[member];
    // Most changes come from several members, and this node's own come back: only news is compared with the store.
    const news = range.entries.flatMap(({ key, value, seq }) => {
      if (key === '' || value === undefined) return [];
      const change = decodeChange(value, { isView: true });
      this.#observe(change);
      return this.#applied.covers(dotOf(change)) ? [] : [{ key, change, seq, bytes: value }];
    });
    const keys = [...new Set(news.map(({ key }) => key))];
    const newest = new Map(
      await Promise.all(keys.map(async (key) => [key, await this.#get(key, true)] as const)),
    );
    const changes = news.filter(({ key, change }) => {
      if (!replaces(change, newest.get(key))) return false;
      newest.set(key, change);
      return true;
    });
    const after = range.entries.at(-1)?.seq ?? (known?.disk === disk ? known.after : 0);
    const complete = after >= range.last;
    const next = complete ? this.#applied.merge(applied) : this.#applied;
    // Only a store that was set back finds news where the member has compacted. Their causes may be further on in its log.
    const hasGap = !copying && news.some(({ seq }) => seq <= range.compacted);
    const gap = parseApplied(this.#notes.gap ?? '').merge(hasGap ? applied : VersionVector.empty);
    await this.#extend(changes, next, {
      ready: this.#notes.ready || complete,
      pulled: { ...this.#notes.pulled, [member]: { disk, after } },
      gap: next.descends(gap) ? undefined : formatApplied(gap),
    });
    if (complete) this.#refill.note(member, 'read');
  }

  async #answer(from: string, body: Uint8Array, signal: AbortSignal): Promise<Uint8Array> {
    const { log, transport } = this.parts;
    const pull = causalPull.decode(body);
    const { disk } = this;
    if (!this.#notes.ready || !this.#others.includes(from))
      return causalRange.encode({ disk, applied: VersionVector.empty, range: undefined });
    const after = pull.disk === disk ? pull.after : 0;
    this.#compaction.reached(from, after, pull.applied);
    if (after >= log.last.seq) await this.#changed.wait(POLL_MS, signal);
    // Taken before the entries are read: it must not cover more than they do.
    const applied = this.#applied;
    const room = transport.capabilities.maxPayload - applied.encode().length - 2 * disk.length;
    const range = await this.#compaction.withoutForgotten(() => this.#pages.read(from, after, room));
    return causalRange.encode({ disk, applied, range: { ...range, commit: 0 } });
  }

  // Shared helpers.

  #stored(key: string, change: CausalChange | undefined): void {
    this.#compaction.stored(key, change);
    this.#expiring.set(key, change?.expiresAtMs);
  }

  #observe({ at, counter }: CausalChange): void {
    this.#clock.observe(at);
    this.#highest.set(at.node, Math.max(counter, this.#highestOf(at.node)));
  }

  #highestOf(disk: string): number {
    return Math.max(this.#highest.get(disk) ?? 0, this.#applied.get(disk));
  }

  /** Whether the copy has the causes of all its changes, and what its store had before. */
  #isWhole(): boolean {
    return this.#notes.ready && this.#notes.gap === undefined && !this.#refill.isDue;
  }

  #notCaughtUp(): ReplicationError {
    const { self } = this.parts.transport;
    return new ReplicationError(
      'NOT_CAUGHT_UP',
      this.#notes.ready
        ? `${self} did not receive in time everything that the token covers, or that its store has lost`
        : `${self} has a new disk, and copied no member yet; a new group needs all members once`,
    );
  }

  async #get(key: string, isView = false): Promise<CausalChange | undefined> {
    const value = (await this.parts.log.get(key))?.value;
    return value && decodeChange(value, { isView });
  }

  async #until(signal: AbortSignal, holds: () => boolean): Promise<void> {
    while (!holds()) {
      if (signal.aborted) {
        if (!(signal.reason instanceof DeadlineError)) throw signal.reason;
        throw this.#notCaughtUp();
      }
      await this.#changed.wait(POLL_MS, signal);
    }
  }
}
