/**
 * Reads a relay's pages; `pages.ts` of the outbox has the method.
 *
 * All reads of a page see one snapshot. An ordinary read could pass the place of a message just before it commits and then find
 * its successor, or miss both a dead letter that is being redriven and its block. Payloads are read last, and only of the
 * messages that are taken.
 *
 * The walk past a clogged head follows an index that sets messages with an `until` apart, so it does not read those that wait for a
 * retry or a limit. Their keys stay blocked for the walk until `#endWaits` has removed that field.
 */
import {
  type Fetched,
  fetchedMessage,
  hasTopic,
  type KeyPlace,
  KeyWalk,
  type Leases,
  type PageRequest,
  type Signs,
  type Stretch,
} from '@quorate/outbox/internal';
import type { ClientSession, Document, Sort } from 'mongodb';
import { AS_STORED, withKeptValues } from './kept-values.js';
import {
  BLOCKS,
  BY,
  endOfTopic,
  EXISTS,
  inPartitionsOf,
  lineOf,
  type MessageDocument,
  numberOf,
  RANKS,
} from './layout.js';
import type { Statements } from './statements.js';

/** The fields that decide whether a message is taken. */
type Head = Pick<MessageDocument, '_id' | 'partition' | 'id' | 'topic' | 'key' | 'keyHash'>;

/** The fields by which a relay finds a message again. */
export type Address = Pick<MessageDocument, '_id' | 'partition' | 'seq'>;

interface SnapshotRequest extends PageRequest {
  readonly session: ClientSession;
}

const HEAD = { partition: 1, id: 1, topic: 1, key: 1, keyHash: 1 };
/** With a list of ranks, the server would sort the whole backlog instead of merging the partitions. */
const ANY_RANK = { rank: { $gte: 0 } };
/** The collection's own read concern would take the place of the session's. */
export const SNAPSHOT = { readConcern: { level: 'snapshot' } } as const;
const WHAT = 'reading messages';

/** The pages of one relay. The server merges the partitions, so a queue is one priority of all of them. */
export class Pages {
  /** Set when a page meets a parked key, or a block by a message with a dedupe key. */
  readonly signs: Signs = {};
  readonly #statements: Statements;
  readonly #walk = new KeyWalk<Head>(({ priority }, after, rows, request) => {
    const filter = { rank: 1 - priority, until: null, line: { $gt: placeOf(after) } };
    return this.#read(request as SnapshotRequest, filter, BY.ready, { line: 1, seq: 1 }, rows);
  });

  constructor(statements: Statements) {
    this.#statements = statements;
  }

  async fetch<T extends object>(given: PageRequest, leases: Leases): Promise<Fetched<T>[]> {
    if (given.partitions.length === 0) return [];
    await this.#statements.catchUp();
    return (await this.#fetch(given, true)).map((document) => fetchedOf<T>(document, leases));
  }

  /** Whether a message of these topics need not wait. */
  async hasAny(partitions: readonly number[], topics: PageRequest['topics']): Promise<boolean> {
    return (
      (await this.#fetch({ partitions, topics, limit: 1, keysInFlight: [], inFlight: new Map() }, true))
        .length > 0
    );
  }

  async #fetch(given: PageRequest, endsWaits: boolean): Promise<MessageDocument[]> {
    const { partitions, limit, inFlight } = given;
    const session = this.#statements.handle.own.client.startSession({ snapshot: true });
    try {
      const request = { ...given, session };
      const depth = partitions.reduce((sum, partition) => sum + (inFlight.get(partition) ?? 0), limit);
      const { messages, last } = await this.#read(request, ANY_RANK, BY.queue, { rank: 1, seq: 1 }, depth);
      const page = messages.slice(0, limit);
      const isClogged = last !== undefined && page.length < limit;
      // This snapshot would not show the end of the waits.
      if (isClogged && endsWaits && (await this.#endWaits(partitions)))
        return await this.#fetch(given, false);
      for (const rank of isClogged ? RANKS : [])
        if (page.length < limit) await this.#walk.fill(page, { partition: 0, priority: 1 - rank }, request);
      return await this.#load(page, session);
    } finally {
      await session.endSession();
    }
  }

  /** Removes the `until` of messages whose time has come, and returns whether there were any. */
  async #endWaits(partitions: readonly number[]): Promise<boolean> {
    const statements = this.#statements;
    const until = { $lte: await statements.handle.serverTime(statements) };
    const filter = { partition: { $in: partitions }, rank: { $in: RANKS }, until };
    const { modifiedCount } = await statements.run('ending the waits of keys', (o) =>
      statements.messages.updateMany(filter, { $unset: { until: 1 } }, { ...o, hint: BY.ready }),
    );
    return modifiedCount > 0;
  }

  /** Reads up to `depth` messages along an index, and returns those that need not wait. */
  async #read(
    { partitions, keysInFlight, topics, session }: SnapshotRequest,
    filter: Document,
    hint: string,
    sort: Sort,
    depth: number,
  ): Promise<Stretch<Head>> {
    const { messages } = this.#statements;
    const options = { ...SNAPSHOT, projection: HEAD, hint, sort, limit: depth, batchSize: depth + 1 };
    const heads = await this.#statements.run(WHAT, (o) =>
      messages
        .find<Head>({ partition: { $in: partitions }, ...filter }, { ...o, ...options, session })
        .toArray(),
    );
    const busy = new Set(keysInFlight);
    const wanted = heads.filter(({ keyHash, topic }) => !busy.has(keyHash) && hasTopic(topics, topic));
    const blocked = await this.#blockedLines(wanted, hint === BY.ready ? { until: EXISTS } : BLOCKS, session);
    return {
      messages: wanted.filter(({ topic, key }) => !blocked.has(lineOf(topic, key))),
      last: heads[depth - 1],
    };
  }

  async #blockedLines(
    heads: readonly Head[],
    blocking: Document,
    session: ClientSession,
  ): Promise<Set<string>> {
    if (heads.length === 0) return new Set();
    const lines = [...new Set(heads.map(({ topic, key }) => lineOf(topic, key)))];
    const filter = { partition: inPartitionsOf(heads), line: { $in: lines }, ...blocking };
    const options = {
      ...SNAPSHOT,
      projection: { _id: 0, line: 1, limitId: 1, dedupe: 1 },
      hint: BY.block,
      batchSize: lines.length + 1,
    };
    const blocks = await this.#statements.run(WHAT, (o) =>
      this.#statements.messages.find(filter, { ...o, ...options, session }).toArray(),
    );
    this.signs.dedupeKeys ||= blocks.some(
      ({ limitId, dedupe }) => limitId === undefined && dedupe !== undefined,
    );
    this.signs.blocks ||= this.signs.dedupeKeys || blocks.some(({ limitId }) => limitId !== undefined);
    return new Set(blocks.map(({ line }) => line));
  }

  async #load(page: readonly Head[], session: ClientSession): Promise<MessageDocument[]> {
    if (page.length === 0) return [];
    const filter = { partition: inPartitionsOf(page), _id: { $in: page.map(({ _id }) => _id) } };
    const options = { ...SNAPSHOT, ...AS_STORED, hint: '_id_', batchSize: page.length + 1 };
    const documents = await this.#statements.run(WHAT, (o) =>
      this.#statements.messages.find(filter, { ...o, ...options, session }).toArray(),
    );
    const byId = new Map(documents.map((document) => [document._id, document]));
    return page.flatMap(({ _id }) => byId.get(_id) ?? []);
  }
}

function placeOf({ topic, key }: KeyPlace): string {
  return key === null ? endOfTopic(topic) : lineOf(topic, key);
}

/** A message as the relay carries it. */
export function fetchedOf<T extends object>(document: MessageDocument, leases: Leases): Fetched<T> {
  const { _id, partition, seq, kept, createdAt } = document;
  const fetched = fetchedMessage<T>(
    { ...document, seq: numberOf(seq), createdAt: createdAt.getTime() },
    leases,
  );
  const { message } = fetched;
  if (kept !== undefined) Object.assign(message, { payload: withKeptValues(message.payload, kept) });
  const address: Address = { _id, partition, seq };
  return Object.assign(fetched, { address });
}

/** The document of a message that {@link fetchedOf} made. */
export function addressOf<T extends object>(fetched: Fetched<T>): Address {
  return (fetched as Fetched<T> & { readonly address: Address }).address;
}
