/**
 * Reads a relay's pages; `pages.ts` of the outbox has the method.
 *
 * All reads of a page see one snapshot. An ordinary read could pass the place of a message just before it commits and then find
 * its successor, or miss both a dead letter that is being redriven and its block. Payloads are read last, and only of the
 * messages that are taken.
 */
import {
  type Fetched,
  fetchedMessage,
  hasTopic,
  type KeyPlace,
  KeyWalk,
  type Leases,
  type PageRequest,
  type Stretch,
} from '@quorate/outbox/internal';
import type { ClientSession, Filter, Sort } from 'mongodb';
import { AS_STORED, withKeptValues } from './kept-values.js';
import {
  BLOCKS,
  BY,
  endOfTopic,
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
const SNAPSHOT = { readConcern: { level: 'snapshot' } } as const;
const WHAT = 'reading messages';

/** The pages of one relay. The server merges the partitions, so a queue is one priority of all of them. */
export class Pages {
  readonly #statements: Statements;
  readonly #walk = new KeyWalk<Head>(({ priority }, after, rows, request) => {
    const filter = { rank: 1 - priority, line: { $gt: placeOf(after) } };
    return this.#read(request as SnapshotRequest, filter, BY.key, { line: 1, seq: 1 }, rows);
  });

  constructor(statements: Statements) {
    this.#statements = statements;
  }

  async fetch<T extends object>(given: PageRequest, leases: Leases): Promise<Fetched<T>[]> {
    const { partitions, limit, inFlight } = given;
    if (partitions.length === 0) return [];
    const session = this.#statements.handle.own.client.startSession({ snapshot: true });
    try {
      const request = { ...given, session };
      const depth = partitions.reduce((sum, partition) => sum + (inFlight.get(partition) ?? 0), limit);
      const { messages, last } = await this.#read(request, ANY_RANK, BY.queue, { rank: 1, seq: 1 }, depth);
      const page = messages.slice(0, limit);
      for (const rank of last === undefined ? [] : RANKS)
        if (page.length < limit) await this.#walk.fill(page, { partition: 0, priority: 1 - rank }, request);
      return (await this.#load(page, session)).map((document) => fetchedOf<T>(document, leases));
    } finally {
      await session.endSession();
    }
  }

  /** Reads up to `depth` messages along an index, and returns those that need not wait. */
  async #read(
    { partitions, keysInFlight, topics, session }: SnapshotRequest,
    filter: Filter<MessageDocument>,
    hint: string,
    sort: Sort,
    depth: number,
  ): Promise<Stretch<Head>> {
    const { messages } = this.#statements;
    const options = { ...SNAPSHOT, projection: HEAD, hint, sort, limit: depth, batchSize: depth + 1 };
    const heads = await this.#statements.run(
      WHAT,
      (o) =>
        messages.find<Head>({ partition: { $in: partitions }, ...filter }, { ...o, ...options }).toArray(),
      { session },
    );
    const busy = new Set(keysInFlight);
    const wanted = heads.filter(({ keyHash, topic }) => !busy.has(keyHash) && hasTopic(topics, topic));
    const blocked = await this.#blockedLines(wanted, session);
    return {
      messages: wanted.filter(({ topic, key }) => !blocked.has(lineOf(topic, key))),
      last: heads[depth - 1],
    };
  }

  async #blockedLines(heads: readonly Head[], session: ClientSession): Promise<Set<string>> {
    if (heads.length === 0) return new Set();
    const lines = [...new Set(heads.map(({ topic, key }) => lineOf(topic, key)))];
    const filter = { partition: inPartitionsOf(heads), line: { $in: lines }, ...BLOCKS };
    const options = {
      ...SNAPSHOT,
      projection: { _id: 0, line: 1 },
      hint: BY.block,
      batchSize: lines.length + 1,
    };
    const blocks = await this.#statements.run(
      WHAT,
      (o) => this.#statements.messages.find(filter, { ...o, ...options }).toArray(),
      { session },
    );
    return new Set(blocks.map(({ line }) => line));
  }

  async #load(page: readonly Head[], session: ClientSession): Promise<MessageDocument[]> {
    if (page.length === 0) return [];
    const filter = { partition: inPartitionsOf(page), _id: { $in: page.map(({ _id }) => _id) } };
    const options = { ...SNAPSHOT, ...AS_STORED, hint: '_id_', batchSize: page.length + 1 };
    const documents = await this.#statements.run(
      WHAT,
      (o) => this.#statements.messages.find(filter, { ...o, ...options }).toArray(),
      { session },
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
