/** Reads pages from the partitions that a relay holds, and finds out cheaply which of them have messages of a topic. */
import type { Dialect, SqlConnection } from '@quorate/sql';
import type { InFlight } from '../core/delivery.js';
import { hasTopic, type TopicSet } from '../core/topics.js';
import { listOf, runPlain } from '../plain-sql.js';
import { type Hold, type LeaseKeeper, leasesOf } from './leases.js';
import type { Fetched, RelayStore } from './relay-store.js';

/** A page to read. */
export interface PageWish {
  readonly limit: number;
  /** The one topic to read, if not all. */
  readonly topic?: string;
  readonly withoutTopics: readonly string[];
}

/** The pages of one relay. */
export class PageReader<T extends object> {
  readonly #db: SqlConnection<Dialect>;
  readonly #store: RelayStore<T>;
  readonly #leases: LeaseKeeper<T>;
  readonly #inFlight: InFlight<Fetched<T>>;

  constructor(
    db: SqlConnection<Dialect>,
    store: RelayStore<T>,
    leases: LeaseKeeper<T>,
    inFlight: InFlight<Fetched<T>>,
  ) {
    this.#db = db;
    this.#store = store;
    this.#leases = leases;
    this.#inFlight = inFlight;
  }

  /** The usable partitions in the order of their turn, which begins after `last`. */
  turnAfter(last: number, holds: readonly Hold[] = this.#leases.usable()): Hold[] {
    const sorted = holds.toSorted((a, b) => a.partition - b.partition);
    const first = sorted.findIndex(({ partition }) => partition > last);
    return first > 0 ? [...sorted.slice(first), ...sorted.slice(0, first)] : sorted;
  }

  /** Partitions in which the relay takes the same topics, as it mostly does in all, are read together. */
  async read({ limit, topic, withoutTopics }: PageWish, holds: readonly Hold[]): Promise<Fetched<T>[]> {
    const flight = {
      keysInFlight: this.#inFlight.keyHashes(),
      inFlight: new Map(this.#inFlight.perPartition),
    };
    const groups = new Map<string, { readonly topics: TopicSet; readonly partitions: number[] }>();
    for (const hold of holds) {
      const topics = topic === undefined ? this.#leases.topicsOf(hold) : { only: [topic], without: [] };
      const name = JSON.stringify(topics);
      const group = groups.get(name) ?? { topics, partitions: [] };
      groups.set(name, group);
      group.partitions.push(hold.partition);
    }
    const page: Fetched<T>[] = [];
    for (const group of groups.values()) {
      const topics = { only: group.topics.only, without: [...group.topics.without, ...withoutTopics] };
      const request = { ...group, ...flight, limit, topics, reader: topic ?? '' };
      page.push(...(await this.#store.fetch(request, leasesOf(holds))));
    }
    return page.sort((a, b) => b.priority - a.priority).slice(0, limit);
  }

  /**
   * The holds under which each topic has messages; topics without any are left out. It takes one statement, whose cost does
   * not depend on the backlog, whereas a page takes several for each partition that is clogged by other topics.
   */
  async find(topics: readonly string[], holds: readonly Hold[]): Promise<Map<string, Hold[]>> {
    const found = new Map<string, Hold[]>();
    if (topics.length === 0 || holds.length === 0) return found;
    const partitions = holds.map(({ partition }) => partition);
    const places = await (this.#db.dialect === 'postgres' ? findInPostgres : findPlain)(
      this.#db,
      topics,
      partitions,
    );
    for (const topic of new Set(places.map((place) => place.topic))) {
      const filled = new Set(
        places.flatMap((place) => (place.topic === topic ? Number(place.partition) : [])),
      );
      const ours = holds.filter(
        (hold) => filled.has(hold.partition) && hasTopic(this.#leases.topicsOf(hold), topic),
      );
      if (ours.length > 0) found.set(topic, ours);
    }
    return found;
  }
}

interface Place {
  readonly topic: string;
  readonly partition: number | string;
}

async function findInPostgres(
  db: SqlConnection<Dialect>,
  topics: readonly string[],
  partitions: readonly number[],
): Promise<readonly Place[]> {
  const text = 'select topic, partition from outbox_find_topics($1::integer[], $2::text[])';
  return (await db.query<Place>(text, [partitions, topics])).rows;
}

/** SQLite joins at most 500 queries in a union. */
const TOPICS_AT_ONCE = 200;

async function findPlain(
  db: SqlConnection<Dialect>,
  topics: readonly string[],
  partitions: readonly number[],
): Promise<Place[]> {
  const index = db.dialect === 'mysql' ? 'force index (outbox_message_key)' : 'indexed by outbox_message_key';
  const places: Place[] = [];
  for (let from = 0; from < topics.length; from += TOPICS_AT_ONCE) {
    const some = topics.slice(from, from + TOPICS_AT_ONCE);
    // With EXISTS, MariaDB would read all messages.
    const queries = some.map(
      (_, at) => `select ${String(at)} as topic_at, p.\`partition\` from outbox_partition as p
        cross join (select -1 as priority union all select 0 union all select 1) as l
        where p.\`partition\` in (${listOf(partitions)}) and (
          select 1 from outbox_message as m ${index}
          where m.\`partition\` = p.\`partition\` and m.priority = l.priority and m.topic = ? limit 1
        ) is not null`,
    );
    const { rows } = await runPlain<{ topic_at: unknown; partition: number }>(
      db,
      queries.join(' union all '),
      some,
    );
    places.push(
      ...rows.map(({ topic_at, partition }) => ({ topic: some[Number(topic_at)] ?? '', partition })),
    );
  }
  return places;
}
