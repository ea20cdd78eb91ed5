/**
 * Connects the outbox of a service to a broker, in both directions.
 *
 *     publish ─▶ outbox ─▶ relay ─▶ sender ─▶ BROKER ─▶ intake ─▶ outbox ─▶ relay ─▶ inbox and subscriber
 *     └───────────── one service ──────────┘           └──────────────── another service ────────────────┘
 *
 * A received event is a row of the outbox like any other, so the relay's retries, limits and dead letters hold for it.
 */
import {
  createInbox,
  createOutbox,
  createRelay,
  createSessionInbox,
  type EventDatabase,
  type Inbox,
  type KeepingValues,
  type Outbox,
  type OutboxOptions,
  type RelayOptions,
  type Session,
  type TableRelay,
  type TopicHandlers,
  type TopicOptions,
  type Topics,
} from '@quorate/outbox';
import {
  checkedHandlers,
  handlerEntries,
  hasStores,
  messageTable,
  ROUTE_ROW,
  type RoutingOptions,
} from '@quorate/outbox/internal';
import { InvalidOptionError } from '@quorate/runtime';
import { linkedHandlers, type LinkStore } from './handlers.js';
import { type BrokerLinkOptions, linkSettings, type SessionBrokerLinkOptions } from './link-options.js';
import { linkedRelay } from './linked-relay.js';
import { publishedRows } from './routes.js';

/** Options of {@link BrokerLink.createRelay}: those of `createRelay`. */
export interface LinkedRelayOptions<T extends object = Topics> extends Omit<RelayOptions, 'db' | 'publish'> {
  /** The handlers of the service's own events. @defaultValue none */
  readonly publish?: TopicHandlers<T>;
}

/**
 * A service's connection to the others. An event that commits in one service takes effect once in each that subscribes to it, in
 * the order of its topic and key, as long as the broker and the databases keep what they have confirmed.
 */
export interface BrokerLink<T extends object = Topics, LinkedOutbox = Outbox<T>, Handled extends object = T> {
  /** An outbox whose events go to the broker, if `publishes` names their topic. */
  createOutbox(options?: Omit<OutboxOptions<T>, 'slot' | 'schema'>): LinkedOutbox;
  /** A relay that also sends and receives. It starts although the broker is down, and is `degraded` until that is back. */
  createRelay(options?: LinkedRelayOptions<Handled>): TableRelay;
}

/** Connects a service on MongoDB to a broker. */
export function createBrokerLink<T extends object = Topics, Tx extends Session = Session>(
  options: SessionBrokerLinkOptions<T, Tx>,
): BrokerLink<T, Outbox<T, Tx, EventDatabase<Tx>>, KeepingValues<T>>;
/**
 * Connects a service to a broker. Nothing runs yet, and no server is asked.
 * @throws InvalidOptionError naming the option that cannot be honoured
 */
export function createBrokerLink<T extends object = Topics>(options: BrokerLinkOptions<T>): BrokerLink<T>;
export function createBrokerLink(
  given: BrokerLinkOptions | SessionBrokerLinkOptions,
): BrokerLink<Topics, unknown> {
  // The parts are joined with the types of SQL; the overloads give users the true ones.
  const options = given as BrokerLinkOptions;
  const settings = linkSettings(options);
  const { service, schemas, publishes, runtime, reporting } = settings;
  const { db } = options;
  const table = messageTable(db, runtime);
  const place = hasStores(given.db) ? { db: given.db } : { schema: db.quorateSchema };
  const consumer = { consumer: service, ...reporting };
  const own =
    place.db === undefined
      ? createInbox({ ...consumer, ...place })
      : (createSessionInbox({ ...consumer, db: place.db }) as unknown as Inbox);
  const once: LinkStore['once'] = (mark, signal, work) =>
    // A result would be stored for duplicates, and nobody reads it.
    (options.inbox?.() ?? own).transaction(
      db,
      mark,
      async (tx) => {
        await work(tx);
      },
      { signal },
    );
  /** The published topics that have no local handler. A process whose relay never works cannot know of any. */
  let knownSentOnly: ReadonlySet<string> = new Set();

  return {
    createOutbox(outboxOptions: OutboxOptions = {}) {
      if (outboxOptions.slot !== undefined)
        throw new InvalidOptionError(
          'slot',
          outboxOptions.slot,
          'left out, because events reach the broker through the tables',
        );
      const routing: RoutingOptions = {
        [ROUTE_ROW]: (row) =>
          publishes.has(row.topic) ? publishedRows(row, service, !knownSentOnly.has(row.topic)) : [row],
      };
      return createOutbox({
        runtime,
        ...reporting,
        ...(schemas && { schemas }),
        ...outboxOptions,
        ...place,
        ...routing,
      });
    },
    createRelay({ publish = {}, ...relayOptions } = {}) {
      const local = new Map(handlerEntries<TopicOptions>('publish', checkedHandlers(publish, schemas, db)));
      const handlers = linkedHandlers(settings, { table, once }, local);
      const relay = createRelay({ runtime, ...reporting, ...relayOptions, db, publish: handlers });
      const sentOnly = new Set([...publishes].filter((topic) => !local.has(topic)));
      return linkedRelay(settings, { relay, table, sentOnly, onWork: () => void (knownSentOnly = sentOnly) });
    },
  };
}
