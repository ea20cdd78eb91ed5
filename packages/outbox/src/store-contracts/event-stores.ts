/**
 * The stores of a database that speaks no SQL. The outbox, the relay, the inbox, the scheduler and the admin functions check
 * their arguments and make all decisions; a store only reads and writes. `test/stores` has the rules that every store must keep.
 */
import { InvalidOptionError, type Runtime } from '@quorate/runtime';
import type { AdminStore } from './admin-store.js';
import type { EventDatabase, Session } from '../database/event-database.js';
import type { InboxStore } from './inbox-store.js';
import type { JobStore } from './job-store.js';
import type { PublishStore } from './publish-store.js';
import type { QueueStore } from './queue-store.js';
import type { RelayStoreOptions } from './relay-store.js';
import type { RelayStores } from './relay-stores.js';
import type { ScheduleStore } from './schedule-store.js';

/** The bounds of a part's statements. */
export interface StoreLimits {
  readonly runtime: Runtime;
  /** The deadline of each statement. */
  readonly timeoutMs: number;
  /** Aborts all statements. */
  readonly signal: AbortSignal;
}

/** The member `quorateEvents` of an {@link EventDatabase}. */
export interface EventStores<Tx extends Session = Session> {
  readonly publish: PublishStore<Tx>;
  readonly admin: AdminStore;
  relay<T extends object>(options: StoreLimits & Omit<RelayStoreOptions<unknown>, 'db'>): RelayStores<T>;
  inbox(consumer: string): InboxStore<Tx>;
  jobs(limits?: StoreLimits): JobStore;
  schedules?(limits: StoreLimits): ScheduleStore;
  queues?(limits: StoreLimits): QueueStore;
}

/** Whether a database brings its own stores. */
export function hasStores(db: unknown): db is EventDatabase {
  return typeof db === 'object' && db !== null && 'quorateEvents' in db;
}

/** The stores of such a database. */
export function storesOf(db: EventDatabase): EventStores {
  return db.quorateEvents as EventStores;
}

/** Checks the option `db` of a part that gets its SQL database from each transaction. */
export function eventDatabaseOption(db: unknown): EventDatabase {
  if (hasStores(db)) return db;
  // A client may hold a password.
  throw new InvalidOptionError('db', `some ${typeof db}`, 'the result of mongoDatabase()');
}
