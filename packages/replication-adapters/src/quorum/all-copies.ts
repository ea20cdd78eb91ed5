/**
 * Reads every key from the members, for a backup of the whole group. An acknowledged write is on `w` nodes, so all but `w - 1`
 * members have every one of them, wherever a placement has put it.
 */
import { yieldIfDue } from '@quorate/runtime/internal';
import { ByteReader, ByteWriter } from '@quorate/runtime/bytes';
import type { MergedCopies } from '../history/group-source.js';
import type { CallOptions } from '../contract.js';
import { rangeAfter, rangeOf } from '../core/key-range.js';
import { decodeVersions, encodeVersions, merged, NO_VERSIONS, type Versions } from '../core/versions.js';
import { ReplicationError } from '../errors.js';
import { DEFAULT_TIMEOUT_MS, unconfirmedBackup } from '../support/call.js';
import type { Copies } from './copies.js';
import type { QuorumParts } from './group.js';

const CHANNEL = 'all-copies';
const PAGE_KEYS = 256;
/** How many values a page reads from the store at once. */
const READ_AT_ONCE = 32;
/** Room for a key and the lengths. */
const ROW_BYTES = 272;

/** The copies of all keys on all members. */
export class AllCopies<T> {
  constructor(
    private readonly parts: QuorumParts<T>,
    private readonly copies: Copies<T>,
  ) {
    parts.transport.respond(CHANNEL, ({ body }) => this.#page(body));
  }

  /** Has every write that was acknowledged before the call. `timeoutMs` is for each page. Throws `NOT_CONFIRMED`. */
  async merge(options: CallOptions): Promise<MergedCopies> {
    const { layout, log, runtime, keepDeletionsMs } = this.parts;
    const { active, change } = layout.roster;
    if (change !== undefined) throw unconfirmedBackup('the members are changing');
    const beganMs = runtime.monotonic();
    const { announced } = log.lineage;
    const all = new Map<string, Versions>();
    const failures = new Map<string, unknown>();
    // A substitute may hand a key to an owner that was read before. The second pass finds it there.
    for (let passes = layout.isSloppy ? 2 : 1; passes > 0; passes--) {
      const reading = active.filter((id) => !failures.has(id));
      await Promise.all(
        reading.map((id) => this.#read(id, all, options).catch((error: unknown) => failures.set(id, error))),
      );
    }
    options.signal?.throwIfAborted();
    if (failures.size >= Math.min(...layout.sets.map(({ w }) => w)))
      throw unconfirmedBackup(
        `it lacks the complete copies of ${[...failures.keys()].join(', ')}`,
        [...failures.values()][0],
      );
    if (layout !== this.parts.layout) throw unconfirmedBackup('the members are changing');
    // One member may have forgotten a deletion that another did not have when it was read.
    if (runtime.monotonic() - beganMs > keepDeletionsMs / 2)
      throw unconfirmedBackup('reading the members took more than half of keepDeletionsMs');
    const values = new Map([...all].map(([key, versions]) => [key, encodeVersions(versions)]));
    const { origin, swept } = log.lineage;
    return { kind: 'merged copies', values, lineage: { origin, announced, swept } };
  }

  async #read(
    member: string,
    all: Map<string, Versions>,
    { timeoutMs = DEFAULT_TIMEOUT_MS, signal }: CallOptions,
  ): Promise<void> {
    const { transport, layout } = this.parts;
    let after = '';
    for (;;) {
      signal?.throwIfAborted();
      const question = new ByteWriter().string(layout.roster.step).string(after).finish();
      const page = new ByteReader(
        await (member === transport.self
          ? this.#page(question)
          : transport.request(member, CHANNEL, question, { timeoutMs, ...(signal && { signal }) })),
      );
      if (page.remaining === 0) return;
      await yieldIfDue(transport.runtime);
      while (page.remaining > 0) {
        after = page.string();
        const bytes = page.bytes();
        const versions =
          bytes.length > 0 ? decodeVersions(bytes) : await this.copies.versionsAt(member, after);
        if (versions.values.length > 0) all.set(after, merged(all.get(after) ?? NO_VERSIONS, versions));
      }
    }
  }

  /** The next keys with their versions. Versions that do not fit into a message are left empty. */
  async #page(question: Uint8Array): Promise<Uint8Array> {
    const { log, keys, membership, transport } = this.parts;
    const from = new ByteReader(question);
    const [step, after] = [from.string(), from.string()];
    const room = transport.capabilities.maxPayload / 2;
    await log.indexKeys();
    const names = await log.keys(after === '' ? rangeOf('') : rangeAfter(rangeOf(''), after), PAGE_KEYS);
    const page = new ByteWriter();
    reading: for (let at = 0; at < names.length; at += READ_AT_ONCE) {
      const rows = names
        .slice(at, at + READ_AT_ONCE)
        .map(async (key) => [key, encodeVersions(await keys.get(key))] as const);
      for (const [key, bytes] of await Promise.all(rows)) {
        if (page.length > 0 && page.length + ROW_BYTES + bytes.length > room) break reading;
        page.string(key).bytes(bytes.length > room ? new Uint8Array(0) : bytes);
      }
    }
    const { behind, origin } = log.lineage;
    const isUninformed = origin === undefined && !membership.isProven;
    if (behind === true || isUninformed || step !== membership.roster.step)
      throw new ReplicationError('NOT_CAUGHT_UP', `${transport.self} has no complete copy at the moment`);
    return page.finish();
  }
}
