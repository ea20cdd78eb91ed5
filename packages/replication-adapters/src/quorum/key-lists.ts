/**
 * Lists the keys of a range in a leaderless group. A scan then reads each key as `read` does, so the list only has
 * to be complete: it asks so many members that enough owners of every key are among them.
 */
import { abortable, type Deadline, DeadlineError, sleep } from '@quorate/runtime';
import { ByteReader, ByteWriter } from '@quorate/runtime/bytes';
import { compareUtf8, isError } from '@quorate/runtime/internal';
import { firstKeys } from '../data/pages.js';
import type { Page } from '../data/source.js';
import { ReplicationError } from '../errors.js';
import type { KeyRange } from '../store.js';
import type { QuorumParts } from './group.js';

const VERSION = 1;
const [REFILLING, ALL, MORE] = [0, 1, 2];
/** The pause before members that are being refilled are asked again, in milliseconds. */
const REFILL_POLL_MS = 100;

/** The keys of all members, as one node reaches them. */
export class KeyLists<T> {
  constructor(
    private readonly parts: QuorumParts<T>,
    private readonly isRefilling: () => boolean,
  ) {
    const { transport } = parts;
    transport.respond('keys', async ({ body }) => {
      const from = new ByteReader(body);
      if (from.u8() !== VERSION) from.fail('a question of an unknown version', 0);
      const [count, first] = [from.varint(), from.string()];
      const page = await this.#own(
        { from: first, before: from.remaining > 0 ? from.string() : undefined },
        count,
      );
      if (page === undefined) return Uint8Array.of(REFILLING);
      const to = new ByteWriter();
      let sent = 0;
      for (const key of page.items) {
        if (to.length > transport.capabilities.maxPayload / 2) break;
        to.string(key);
        sent++;
      }
      const isAll = page.last === undefined && sent === page.items.length;
      return Buffer.concat([Uint8Array.of(isAll ? ALL : MORE), to.finish()]);
    });
  }

  /** The first keys of a range, deleted ones among them. */
  async list(range: KeyRange, count: number, isNewest: boolean, limit: Deadline): Promise<Page<string>> {
    const { signal } = limit;
    try {
      for (let round = 0; ; round++) {
        if (round > 0) await sleep(this.parts.runtime, REFILL_POLL_MS, { signal });
        const { layout } = this.parts;
        if (this.#isStranger) continue;
        const own = layout.isFull && !isNewest ? await abortable(this.#own(range, count), signal) : undefined;
        if (own !== undefined) return own;
        const pages = await abortable(this.#ask(range, count, isNewest, limit), signal);
        if (pages !== undefined && layout === this.parts.layout) return join(pages, count);
      }
    } catch (cause) {
      if (!(cause instanceof DeadlineError || (isError(cause) && cause.name === 'AggregateError')))
        throw cause;
      throw new ReplicationError(
        'NOT_CONFIRMED',
        'too few nodes listed their keys for the scan to be complete',
        { cause },
      );
    }
  }

  /** A new disk that has met no member cannot know that it replaces a full one. */
  get #isStranger(): boolean {
    const { log, membership } = this.parts;
    const { others } = membership.roster;
    if (log.lineage.origin !== undefined || log.lineage.began !== 'empty' || others.length === 0)
      return false;
    return others.every((id) => membership.handshakeOf(id) === undefined);
  }

  /** The lists of enough members of each deciding set. Undefined if there may be enough later, because one is being refilled. */
  #ask(
    range: KeyRange,
    count: number,
    isNewest: boolean,
    limit: Deadline,
  ): Promise<Page<string>[] | undefined> {
    const { sets, roster } = this.parts.layout;
    const answered = new Set<string>();
    const isEnough = (): boolean =>
      sets.every(
        ({ members, n, r }) => members.filter((id) => !answered.has(id)).length <= n - (isNewest ? r : 1),
      );
    const pages: Page<string>[] = [];
    let isRefilling = false;
    return new Promise((resolve, reject) => {
      const answers = roster.active.map(async (member) => {
        const page = await this.#listAt(member, range, count, limit);
        if (page === undefined) isRefilling = true;
        else {
          pages.push(page);
          answered.add(member);
          if (isEnough()) resolve([...pages]);
        }
      });
      void Promise.allSettled(answers).then((all) => {
        if (isRefilling) resolve(undefined);
        else
          reject(
            new AggregateError(
              all.flatMap((one): unknown => (one.status === 'rejected' ? [one.reason] : [])),
            ),
          );
      });
    });
  }

  async #listAt(
    member: string,
    range: KeyRange,
    count: number,
    limit: Deadline,
  ): Promise<Page<string> | undefined> {
    const { transport } = this.parts;
    if (member === transport.self) return this.#own(range, count);
    const question = new ByteWriter().u8(VERSION).varint(count).string(range.from);
    if (range.before !== undefined) question.string(range.before);
    const options = { timeoutMs: limit.remainingMs(), signal: limit.signal };
    const from = new ByteReader(await transport.request(member, 'keys', question.finish(), options));
    const kind = from.u8();
    const items: string[] = [];
    while (from.remaining > 0) items.push(from.string());
    return kind === REFILLING ? undefined : { items, last: kind === MORE ? items.at(-1) : undefined };
  }

  async #own(range: KeyRange, count: number): Promise<Page<string> | undefined> {
    return this.isRefilling() ? undefined : firstKeys(await this.parts.log.keys(range, count + 1), count);
  }
}

/** Merges lists, as far as every one of them reaches. */
function join(pages: readonly Page<string>[], count: number): Page<string> {
  const [end] = pages.flatMap(({ last }) => last ?? []).sort(compareUtf8);
  const all = [...new Set(pages.flatMap(({ items }) => items))].sort(compareUtf8);
  const { items, last } = firstKeys(
    all.filter((key) => end === undefined || compareUtf8(key, end) <= 0),
    count,
  );
  return { items, last: last ?? end };
}
