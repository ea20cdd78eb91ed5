/**
 * Expiry, scans, watches and updates in a causal group.
 *
 * Of concurrent writes the last one wins, so two updates must not be concurrent. Each key has a home among the members,
 * which takes an update only if the key still has the value that the update read.
 */
import { hash } from 'node:crypto';
import { formatHlc, VersionVector } from '@quorate/logical-clocks';
import { deadline, type Deadline, errorCode, identifierOption, sleep } from '@quorate/runtime';
import { ByteReader, ByteWriter } from '@quorate/runtime/bytes';
import { TransportError } from '@quorate/transport';
import { encodeValue, fromStore, limited } from '../support/call.js';
import { type CausalChange, decodeChange } from '../core/causal.js';
import type { Place } from '../core/data-tokens.js';
import { type Expiry, expiryTime, isDue } from '../core/transactions.js';
import type { CallOptions, Item, ReadLevel, ReadOptions, ReadResult, WriteResult } from '../data/contract.js';
import type { ExpiryQueue } from '../data/expiry-queue.js';
import { changesIn, endOf, historiesOf } from '../data/own-log.js';
import { firstKeys, readPage } from '../data/pages.js';
import {
  type Changes,
  type DataSource,
  type Draft,
  expiring,
  type SourcePage,
  throwIfLate,
  versionConflict,
} from '../data/source.js';
import { ReplicationError } from '../errors.js';
import type { OpenStore } from '../history/supervisor.js';
import type { KeyRange } from '../store.js';
import type { CausalParts } from './parts.js';
import { parseToken } from './tokens.js';

/** A change of this node that waits to be stored. */
export interface OwnChange extends Pick<CausalChange, 'value' | 'expiresAtMs' | 'expired'> {
  readonly key: string;
  /** The version that the key must have; `null`: none. */
  readonly ifVersion?: string | null;
}

/** The steps of a node's calls on one key. */
export interface CausalCalls {
  readonly stopped: AbortSignal;
  readonly expiring: ExpiryQueue;
  writer(): string;
  /** Waits until the copy is whole, and has the wanted changes. */
  reach(wanted: VersionVector, signal: AbortSignal): Promise<void>;
  get(key: string): Promise<CausalChange | undefined>;
  /** Rejects with `VERSION_CONFLICT` if its condition fails. */
  store(change: OwnChange, signal: AbortSignal): Promise<WriteResult>;
  /** Covers everything that the node has applied, and these changes. */
  tokenWith(changes: readonly (CausalChange | undefined)[]): string;
}

const EXPIRY_TURN_MS = 500;
const CHANGE_POLL_MS = 20;
const VERSION = 1;
const [CONFLICT, WRITTEN, BEHIND] = [0, 1, 2];

/** The data of a node in a causal group. */
export class CausalData<T> implements DataSource<T> {
  constructor(
    private readonly parts: CausalParts<T>,
    private readonly calls: CausalCalls,
  ) {}

  /** Begins to take updates and to expire keys. */
  start(): void {
    const { parts, calls } = this;
    parts.transport.respond('update', async (request) => {
      using limit = deadline(parts.runtime, request.remainingMs(), { signal: request.signal });
      return await this.#takeUpdate(new ByteReader(request.body), limit.signal);
    });
    calls.expiring.start(parts, (key) =>
      this.#within({}, async ({ signal }) => {
        await calls.reach(VersionVector.empty, signal);
        calls.expiring.checkBy(key, (await this.#current(key, signal))?.expiresAtMs);
      }),
    );
  }

  async read(key: string, options: ReadOptions): Promise<ReadResult<T>> {
    const wanted = wantedBy(options.level);
    const change = await this.#within(options, async ({ signal }) => {
      await this.calls.reach(wanted, signal);
      return this.#current(key, signal);
    });
    const token = this.calls.tokenWith([change]);
    const item = this.#itemOf(key, change);
    return { value: item?.value, version: item?.version ?? null, token, ...expiring(change?.expiresAtMs) };
  }

  /** Stores a change on this node. */
  write(
    key: string,
    value: Uint8Array | undefined,
    expiry: Expiry | undefined,
    options: CallOptions,
  ): Promise<WriteResult> {
    return this.#within(options, ({ signal }) => {
      if (expiry === undefined) return this.calls.store({ key, value }, signal);
      return this.calls.store(
        { key, value, expiresAtMs: expiryTime(expiry, this.parts.runtime.now()) },
        signal,
      );
    });
  }

  /** The changes of a batch whose condition fails, counting earlier ones of the batch. */
  async conflictsAmong(batch: readonly OwnChange[]): Promise<ReadonlySet<OwnChange>> {
    const refused = new Set<OwnChange>();
    const asked = batch.filter(({ ifVersion }) => ifVersion !== undefined);
    if (asked.length === 0) return refused;
    const found = new Map(
      await Promise.all(asked.map(async ({ key }) => [key, await this.calls.get(key)] as const)),
    );
    const written = new Set<string>();
    for (const own of batch) {
      const { key, ifVersion } = own;
      const current = found.get(key);
      const version = current?.value === undefined ? null : formatHlc(current.at);
      if (ifVersion !== undefined && (written.has(key) || version !== ifVersion)) refused.add(own);
      else written.add(key);
    }
    return refused;
  }

  async page(range: KeyRange, count: number, options: ReadOptions): Promise<SourcePage<T>> {
    const { log, runtime } = this.parts;
    const wanted = wantedBy(options.level);
    const beganMs = runtime.now();
    const { items, last } = await this.#within(options, async ({ signal }) => {
      await this.calls.reach(wanted, signal);
      await fromStore(log.indexKeys(), signal);
      for (;;) {
        // Keys of different moments could show an effect without its cause.
        const page = await fromStore(
          log.betweenWrites(() => this.#readPage(range, count), signal),
          signal,
        );
        // Where keys expire all the time, every round would find another that is due by now.
        const dueMs = Math.min(beganMs, runtime.now());
        const due = page.items.filter(({ change }) => isDue(change.expiresAtMs, dueMs));
        if (due.length === 0) return page;
        await Promise.all(due.map(({ key }) => this.#current(key, signal)));
      }
    });
    return {
      items: items.flatMap(({ key, change }) => this.#itemOf(key, change) ?? []),
      last,
      token: this.calls.tokenWith(items.map(({ change }) => change)),
      histories: historiesOf(log),
    };
  }

  async draft(key: string, options: CallOptions): Promise<Draft<T>> {
    const { codec, maxValueBytes, runtime } = this.parts;
    const found = await this.read(key, options);
    return {
      ...found,
      replace: async (value, expiry, how) => {
        if (how.ack !== undefined) throw unsupported('acknowledges when one node has a write, without `ack`');
        const bytes =
          value === undefined ? undefined : encodeValue(codec, key, value, maxValueBytes, 'update');
        const change = {
          key,
          value: bytes,
          expiresAtMs: expiryTime(expiry, runtime.now()),
          ifVersion: found.version,
        };
        return this.#within(how, (limit) => this.#updateAtHome(change, found.token, limit));
      },
    };
  }

  async present(signal: AbortSignal | undefined): Promise<Place> {
    await this.#admitWatch(signal);
    return endOf(this.parts.log, this.calls.writer());
  }

  async changes(
    range: KeyRange,
    after: Place,
    signal: AbortSignal | undefined,
  ): Promise<Changes<T> | undefined> {
    await this.#admitWatch(signal);
    const own = { log: this.parts.log, writer: this.calls.writer() };
    return changesIn(own, { range, after, signal }, (key, stored) => this.#itemOf(key, decodeChange(stored)));
  }

  #admitWatch(signal: AbortSignal | undefined): Promise<void> {
    return this.#within(signal === undefined ? {} : { signal }, (limit) =>
      this.calls.reach(VersionVector.empty, limit.signal),
    );
  }

  #readPage(
    range: KeyRange,
    count: number,
  ): ReturnType<typeof readPage<{ key: string; change: CausalChange }>> {
    return readPage(range, count, {
      keys: async (rest, most) => firstKeys(await this.parts.log.keys(rest, most + 1), most),
      read: async (key) => {
        const change = await this.calls.get(key);
        return change?.value && { item: { key, change }, bytes: change.value.length };
      },
    });
  }

  /** The newest change of a key. A value that is due is deleted first, so that tokens and members learn of it. */
  async #current(key: string, signal: AbortSignal): Promise<CausalChange | undefined> {
    for (;;) {
      const change = await fromStore(this.calls.get(key), signal);
      if (change?.expiresAtMs === undefined || !isDue(change.expiresAtMs, this.parts.runtime.now()))
        return change;
      const deletion = { key, value: undefined, expired: change.at, ifVersion: formatHlc(change.at) };
      await this.calls.store(deletion, signal).catch((cause: unknown) => {
        if (errorCode(cause) === 'VERSION_CONFLICT') return;
        throw new ReplicationError(
          'NOT_CAUGHT_UP',
          `the store did not note that ${JSON.stringify(key)} has expired`,
          { cause },
        );
      });
    }
  }

  /** `seen` covers the causes of the update, which its home must have before it. */
  async #updateAtHome(change: OwnChange, seen: string, limit: Deadline): Promise<WriteResult> {
    const { transport } = this.parts;
    const { key, value, expiresAtMs = 0, ifVersion } = change;
    const { signal } = limit;
    let home = this.#homeOf(key);
    for (; home === undefined; home = this.#homeOf(key)) {
      await sleep(transport.runtime, CHANGE_POLL_MS);
      throwIfLate(signal, 'updates wait for the last steps of a change of members; nothing was written');
    }
    if (home === transport.self) return this.#storeUpdate(change, signal);
    const question = new ByteWriter()
      .u8(VERSION)
      .string(key)
      .string(seen)
      .string(ifVersion ?? '')
      .varint(expiresAtMs);
    if (value !== undefined) question.bytes(value);
    const what = `${home}, which orders the updates of ${JSON.stringify(key)},`;
    const answer = await transport
      .request(home, 'update', question.finish(), { timeoutMs: limit.remainingMs(), signal })
      .catch((cause: unknown) => {
        const isDefinite = cause instanceof TransportError && cause.definite;
        throw isDefinite
          ? new ReplicationError('NOT_CONFIRMED', `${what} cannot be reached; nothing was written`, { cause })
          : new ReplicationError('UNKNOWN_OUTCOME', `${what} did not answer`, { cause });
      });
    const from = new ByteReader(answer);
    const outcome = from.u8();
    if (outcome === BEHIND)
      throw new ReplicationError('NOT_CAUGHT_UP', `${what} is not ready; nothing was written`);
    const token = from.string();
    const reached = this.calls.reach(parseToken(token), signal);
    if (outcome === CONFLICT) {
      await reached;
      throw versionConflict(key);
    }
    // The update has taken effect, even if this node does not get it in time.
    await reached.catch(() => undefined);
    return { token, version: from.string(), degraded: false };
  }

  /** A value that has become due since the update read it is deleted first, so that the update begins again. */
  async #storeUpdate(change: OwnChange, signal: AbortSignal): Promise<WriteResult> {
    await this.#current(change.key, signal);
    return this.calls.store(change, signal);
  }

  /** Undefined while the homes move: the new ones must first have all updates that the old ones took. */
  #homeOf(key: string): string | undefined {
    const { change, sets } = this.parts.membership.roster;
    const isSettled = change === undefined || (change.stage === 'copying' && sets.length === 1);
    return isSettled ? homeOf(key, sets[0] ?? []) : undefined;
  }

  async #takeUpdate(from: ByteReader, signal: AbortSignal): Promise<Uint8Array> {
    if (from.u8() !== VERSION) from.fail('an update of an unknown version', 0);
    const [key, seen, version, atMs] = [
      identifierOption('key', from.string()),
      from.string(),
      from.string(),
      from.varint(),
    ];
    const value = from.remaining > 0 ? from.bytes().slice() : undefined;
    try {
      await this.calls.reach(parseToken(seen), signal);
    } catch {
      return Uint8Array.of(BEHIND);
    }
    if (this.#homeOf(key) !== this.parts.transport.self) return Uint8Array.of(BEHIND);
    try {
      const change = {
        key,
        value,
        expiresAtMs: atMs === 0 ? undefined : atMs,
        ifVersion: version === '' ? null : version,
      };
      const written = await this.#storeUpdate(change, signal);
      return new ByteWriter().u8(WRITTEN).string(written.token).string(written.version).finish();
    } catch (error) {
      if (errorCode(error) !== 'VERSION_CONFLICT') throw error;
      return new ByteWriter()
        .u8(CONFLICT)
        .string(this.calls.tokenWith([await this.calls.get(key)]))
        .finish();
    }
  }

  #itemOf(key: string, change: CausalChange | undefined): Item<T> | undefined {
    if (change?.value === undefined) return undefined;
    const value = this.parts.codec.decode(change.value);
    return { key, value, version: formatHlc(change.at), ...expiring(change.expiresAtMs) };
  }

  #within<R>(options: CallOptions, work: (limit: Deadline) => Promise<R>): Promise<R> {
    return limited(this.parts, this.calls.stopped, options, work);
  }
}

/** The member with the highest hash for a key, so that a change of members moves few homes. */
function homeOf(key: string, members: readonly string[]): string {
  const ranked = members.map((id) => ({
    id,
    rank: hash('sha256', `${id}\n${key}`),
  }));
  return ranked.reduce((a, b) => (a.rank > b.rank ? a : b)).id;
}

/** The members leave the expiry of a key to its home for a moment, so that they do not all write the deletion. */
export function expiryDelay(
  key: string,
  { membership, transport }: Pick<OpenStore, 'membership' | 'transport'>,
): number {
  return homeOf(key, membership.roster.active) === transport.self ? 0 : EXPIRY_TURN_MS;
}

function wantedBy(level: ReadLevel = 'eventual'): VersionVector {
  if (level === 'newest')
    throw unsupported('knows no newest value; pass the token of the write as `atLeast`');
  return level === 'eventual' ? VersionVector.empty : parseToken(level.atLeast);
}

/** The error for a call that this mode cannot serve. */
export function unsupported(what: string): ReplicationError {
  return new ReplicationError('UNSUPPORTED', `a causal group ${what}`);
}
