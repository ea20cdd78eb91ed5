// The services that are changed, all in this process. `shipping` and `search` share a database, and `stock` has two replicas.
//
//     orders ──order──▶ stock ──reserved──▶ shipping
//            ──cart───▶ stock, in some releases
//            ──order──▶ shipping, and search once it exists
//            ──note───▶ shipping
import pg from 'pg';
import { type Quorate, quorate, type QuorateOptions, type TopicMessage } from 'quorate';
import type { Broker } from 'quorate/brokers';
import type { Dialect, SqlTransaction } from 'quorate/sql';
import { type BrokerName, BROKERS } from '../brokers.js';

export const TOPICS = ['order', 'cart', 'note', 'reserved'] as const;
export const NAMES = ['orders', 'stock', 'shipping', 'search'] as const;
export type Topic = (typeof TOPICS)[number];
export type Name = (typeof NAMES)[number];

/** What a deployment of `stock` may change. */
export interface Release {
  readonly hasCart: boolean;
  /** A second subscriber of `order`. */
  readonly hasAudit: boolean;
  /** The `quorate` of another release of the toolkit. */
  readonly toolkit?: typeof quorate;
}

export interface Site {
  readonly broker: BrokerName;
  readonly brokerUrl: string;
  readonly databaseUrl: (name: string) => string;
  /** The name of a topic or service on the broker, which may serve many runs. */
  readonly named: (name: Topic | Name) => string;
  readonly random: () => number;
  readonly onError: (error: unknown) => void;
  /** Called for an event with the number 0, which has no effect. */
  readonly onProbe: (who: string) => void;
}

export interface Running {
  readonly q: Quorate;
  readonly broker: Broker;
  readonly stop: (drainMs?: number) => Promise<void>;
}

export const EFFECTS = `create table effect (
  seq serial, who text, topic text, key text, n int, tag text, at_ms float8 default extract(epoch from clock_timestamp()) * 1000)`;

const FAILING_SHARE = 0.03;

/** Starts one replica. */
export async function start(site: Site, name: Name, release?: Release): Promise<Running> {
  const { named, onError } = site;
  const db = new pg.Pool({ connectionString: site.databaseUrl(name === 'search' ? 'shipping' : name) });
  const { broker, end } = await BROKERS[site.broker].open(site.brokerUrl, { onError });
  const applying =
    (who: string, topic: Topic) =>
    async (tx: SqlTransaction<Dialect>, message: TopicMessage<string, unknown>) => {
      const { key, payload, headers } = message;
      if (payload === 0) {
        site.onProbe(who);
        return;
      }
      const values = [who, topic, key, payload, headers['tag'] ?? null];
      await tx.query('insert into effect (who, topic, key, n, tag) values ($1, $2, $3, $4, $5)', values);
      if (who === 'stock' && topic === 'order')
        await q.outbox.publish(tx, { topic: named('reserved'), key, payload });
      if (site.random() < FAILING_SHARE) throw new Error('a planned failure');
    };
  const subscribing = (...topics: Topic[]) =>
    Object.fromEntries(topics.map((topic) => [named(topic), applying(name, topic)]));
  const audit = [{ handle: applying(name, 'order') }, { name: 'audit', handle: applying('audit', 'order') }];
  const own: Record<Name, Partial<QuorateOptions>> = {
    orders: {
      publishes: [named('order'), named('cart'), named('note')],
      relay: { keepPublishedMs: 3_600_000 },
    },
    stock: {
      publishes: [named('reserved')],
      subscribes: {
        ...subscribing('order'),
        ...(release?.hasCart === true && subscribing('cart')),
        ...(release?.hasAudit === true && { [named('order')]: audit }),
      },
    },
    shipping: { subscribes: subscribing('order', 'note', 'reserved') },
    search: { subscribes: subscribing('order') },
  };
  const q: Quorate = await (release?.toolkit ?? quorate)({
    db,
    service: named(name),
    broker,
    onError,
    start: false,
    ...own[name],
  });
  await q.start();
  return {
    q,
    broker,
    async stop(drainMs = 5_000) {
      await q.close({ drainMs });
      await broker.close();
      await Promise.all([end?.(), db.end()]);
    },
  };
}
