// A database as the kits of the stores see it, and the few helpers that they share.
import {
  createInbox,
  createOutbox,
  createRelay,
  createSessionInbox,
  type EventDatabase,
  type InboxOptions,
  type Outbox,
  type OutgoingMessage,
  type Session,
  type SessionInbox,
  type SessionOutboxOptions,
  type SessionRelayOptions,
  type TableRelay,
  type Topics,
} from '@quorate/outbox';
import { type DedupeStore, storesOf } from '@quorate/outbox/internal';
import { type Runtime, systemRuntime } from '@quorate/runtime';
import { onTestFinished } from 'vitest';

/** An empty database. One of SQL plays the part too, because every function under test takes both kinds. */
export interface Subject {
  readonly db: EventDatabase;
  /** Writes a note of the user's own in a transaction. */
  note(tx: Session, text: string): Promise<unknown>;
  /** The committed notes, sorted. */
  notes(): Promise<string[]>;
}

/** The parts on a subject. Relays are closed when the test ends. */
export class Stage {
  readonly db: EventDatabase;
  readonly #own: { readonly db: EventDatabase };

  constructor(readonly subject: Subject) {
    this.db = subject.db;
    this.#own = ('quorateEvents' in (this.db as object) ? { db: this.db } : {}) as never;
  }

  outbox(options: Omit<SessionOutboxOptions, 'db'> = {}): Outbox<Topics, Session, EventDatabase> {
    return createOutbox({ ...options, ...this.#own });
  }

  inbox(options: InboxOptions): SessionInbox {
    return 'db' in (this.#own as object)
      ? createSessionInbox({ ...options, db: this.db })
      : (createInbox(options) as never);
  }

  publish(...messages: OutgoingMessage[]): Promise<string[]> {
    return this.db.transaction((tx) => this.outbox().publish(tx, messages));
  }

  status(): ReturnType<Outbox['status']> {
    return this.outbox().status(this.db);
  }

  relay(publish: SessionRelayOptions['publish'], options: Partial<SessionRelayOptions> = {}): TableRelay {
    const quiet = { onError: () => undefined, leaseMs: 60_000, pollMs: 50 };
    const relay = createRelay({ db: this.db, publish, ...quiet, ...options });
    onTestFinished(() => relay.close({ drainMs: 0 }));
    return relay;
  }

  /** The notes on dedupe keys, for a test that plays a slow relay. */
  dedupeStore(): DedupeStore {
    return storesOf(this.db).relay({
      runtime: systemRuntime,
      signal: new AbortController().signal,
      timeoutMs: 60_000,
      owner: 'slow',
      leaseMs: 60_000,
      keepPublishedMs: 0,
      topics: () => null,
    }).dedupe;
  }

  /** Drains the outbox, and returns the payloads in the order of their arrival. */
  async drain(options: Partial<SessionRelayOptions> = {}): Promise<unknown[]> {
    const arrived: unknown[] = [];
    await this.relay((messages) => {
      arrived.push(...messages.map(({ payload }) => payload));
      return Promise.resolve(messages.map(() => 'published' as const));
    }, options).drain();
    return arrived;
  }
}

/**
 * Timers run a hundred times as fast, so that a default time limit passes beside a real server.
 * Give a relay an hour for its lease, its statements and its close.
 */
export const quickRuntime: Runtime = {
  now: () => systemRuntime.now(),
  monotonic: () => 100 * systemRuntime.monotonic(),
  setTimer: (delayMs, run, options) => systemRuntime.setTimer(delayMs / 100, run, options),
  random: () => systemRuntime.random(),
  randomBytes: (size) => systemRuntime.randomBytes(size),
};

/** The numbers from zero. */
export const numbers = (count: number): number[] => Array.from({ length: count }, (_, n) => n);

/** For `expect.poll` and `vi.waitFor` on a loaded machine. */
export const PATIENT = { timeout: 50_000, interval: 25 };
