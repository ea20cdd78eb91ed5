import { createInbox, type Inbox } from '@quorate/outbox-and-event-sync';
import type { ErrorReporter, Runtime } from '@quorate/runtime';
import { settleWithin } from '@quorate/runtime/internal';
import type { Dialect, SqlDatabase } from '@quorate/sql';
import { boundedDatabase, textOf } from '@quorate/sql/internal';

const INSERT: Readonly<Record<Dialect, string>> = {
  postgres: 'insert into outbox_retained_inbox (consumer) values ($1) on conflict do nothing',
  mysql: 'insert ignore into outbox_retained_inbox (consumer) values (?)',
  sqlite: 'insert into outbox_retained_inbox (consumer) values (?) on conflict do nothing',
};
const TIMEOUT_MS = 10_000;
/** A name is written again after this long, in case the write failed or a fail-over lost it. */
const REWRITE_MS = 600_000;

/** The inboxes of a service. Their names are in a table, so that a replica also prunes those that only others use. */
export class RetainedInboxes {
  readonly #db: SqlDatabase<Dialect>;
  readonly #runtime: Runtime;
  readonly #report: ErrorReporter;
  readonly #used = new Map<string, { readonly inbox: Inbox; writeAt: number }>();
  #writes: Promise<unknown> = Promise.resolve();

  constructor(db: SqlDatabase<Dialect>, runtime: Runtime, report: ErrorReporter) {
    this.#db = boundedDatabase(db, { runtime, statementTimeoutMs: TIMEOUT_MS, idleTimeoutMs: TIMEOUT_MS });
    this.#runtime = runtime;
    this.#report = report;
  }

  /** The inbox of a consumer. Writes its name down in the background. */
  use(consumer: string): Inbox {
    const used = this.#used.get(consumer) ?? { inbox: this.#create(consumer), writeAt: -Infinity };
    this.#used.set(consumer, used);
    if (used.writeAt <= this.#runtime.monotonic()) {
      used.writeAt = this.#runtime.monotonic() + REWRITE_MS;
      this.#writes = this.#writes
        .then(() => this.#db.transaction((tx) => tx.query(INSERT[tx.dialect], [consumer])))
        .catch((error: unknown) => {
          this.#report(error, `only this replica prunes the inbox ${JSON.stringify(consumer)} for now`);
        });
    }
    return used.inbox;
  }

  /** The inboxes of all replicas. */
  async all(): Promise<Inbox[]> {
    const { rows } = await this.#db.query<{ consumer: string | Uint8Array }>(
      'select consumer from outbox_retained_inbox',
    );
    const names = new Set([...this.#used.keys(), ...rows.map(({ consumer }) => textOf(consumer))]);
    return [...names].map((consumer) => this.#create(consumer));
  }

  /** Waits up to `waitMs` for the names that are being written. */
  async settle(waitMs: number): Promise<void> {
    await settleWithin(this.#runtime, waitMs, this.#writes);
  }

  #create(consumer: string): Inbox {
    const schema = this.#db.quorateSchema;
    return createInbox({ consumer, ...(schema !== undefined && { schema }) });
  }
}
