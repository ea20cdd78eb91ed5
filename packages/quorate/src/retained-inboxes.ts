import { createInbox, createSessionInbox, type Inbox } from '@quorate/outbox';
import { type ErrorReporter, errorReporter, type ErrorReportOptions, type Runtime } from '@quorate/runtime';
import { detached, settleWithin } from '@quorate/runtime/internal';
import type { Dialect, SqlDatabase } from '@quorate/sql';
import { boundedDatabase, textOf } from '@quorate/sql/internal';
import { type AnyDatabase, placeOf } from './any-database.js';
import { storesOf } from './own-stores.js';
import { isSessionDatabase } from './session-database.js';

type Names = Pick<ReturnType<typeof storesOf>, 'retainInbox' | 'retainedInboxes'>;

const INSERT = 'insert into outbox_retained_inbox (consumer, keep_ms) values';
const UPSERT: Readonly<Record<Dialect, string>> = {
  postgres: `${INSERT} ($1, $2) on conflict (consumer) do update set keep_ms = excluded.keep_ms`,
  mysql: `${INSERT} (?, ?) on duplicate key update keep_ms = values(keep_ms)`,
  sqlite: `${INSERT} (?, ?) on conflict (consumer) do update set keep_ms = excluded.keep_ms`,
};
const TIMEOUT_MS = 10_000;
/** A name is written again after this long, in case the write failed or a fail-over lost it. */
const REWRITE_MS = 600_000;

/**
 * The inboxes of a service. Their names are in a table, so that a replica also prunes those that only others use.
 * Each has its age there too, because services with another retention may share the tables.
 */
export class RetainedInboxes {
  readonly #db: AnyDatabase;
  readonly #names: Names;
  readonly #runtime: Runtime;
  readonly #reporting: ErrorReportOptions;
  readonly #report: ErrorReporter;
  readonly #used = new Map<string, { readonly inbox: Inbox; writeAt: number }>();
  readonly #keepMs: number | null;
  #writes: Promise<unknown> = Promise.resolve();

  constructor(db: AnyDatabase, runtime: Runtime, reporting: ErrorReportOptions, keepMs: number) {
    this.#keepMs = keepMs === Infinity ? null : keepMs;
    this.#db = db;
    this.#names = isSessionDatabase(db) ? storesOf(db) : namesInSql(db, runtime);
    this.#runtime = runtime;
    this.#reporting = reporting;
    this.#report = errorReporter(runtime, reporting);
  }

  /** The inbox of a consumer. Writes its name down in the background. */
  use(consumer: string): Inbox {
    const used = this.#used.get(consumer) ?? { inbox: this.#create(consumer), writeAt: -Infinity };
    this.#used.set(consumer, used);
    if (used.writeAt <= this.#runtime.monotonic()) {
      used.writeAt = this.#runtime.monotonic() + REWRITE_MS;
      const write = (): Promise<unknown> => this.#names.retainInbox(consumer, this.#keepMs);
      this.#writes = this.#writes
        // `use` may be called inside a transaction, which the write must not be taken for a part of.
        .then(() => detached(write))
        .catch((error: unknown) => {
          this.#report(error, `only this replica prunes the inbox ${JSON.stringify(consumer)} for now`);
        });
    }
    return used.inbox;
  }

  /** The inboxes of all replicas, each with the age at which its marks go. This replica's own have `ownMs`. */
  async all(ownMs: number): Promise<{ readonly inbox: Inbox; readonly keepMs: number }[]> {
    const ages = await this.#names.retainedInboxes();
    for (const consumer of this.#used.keys()) ages.set(consumer, ownMs);
    return [...ages].map(([consumer, keepMs]) => ({
      inbox: this.#create(consumer),
      keepMs: keepMs ?? Infinity,
    }));
  }

  /** Waits up to `waitMs` for the names that are being written. */
  async settle(waitMs: number): Promise<void> {
    await settleWithin(this.#runtime, waitMs, this.#writes);
  }

  #create(consumer: string): Inbox {
    const [db, options] = [this.#db, { consumer, ...this.#reporting }];
    // The parts are joined with the types of SQL; `SessionQuorate` gives users the true ones.
    if (isSessionDatabase(db)) return createSessionInbox({ ...options, db }) as unknown as Inbox;
    return createInbox({ ...options, ...placeOf(db) });
  }
}

function namesInSql(given: SqlDatabase<Dialect>, runtime: Runtime): Names {
  const db = boundedDatabase(given, { runtime, statementTimeoutMs: TIMEOUT_MS, idleTimeoutMs: TIMEOUT_MS });
  return {
    async retainInbox(consumer, keepMs) {
      await db.transaction((tx) => tx.query(UPSERT[tx.dialect], [consumer, keepMs]));
    },
    async retainedInboxes() {
      const { rows } = await db.query<{ consumer: string | Uint8Array; keep_ms: unknown }>(
        'select consumer, keep_ms from outbox_retained_inbox',
      );
      return new Map(rows.map((row) => [textOf(row.consumer), Number(row.keep_ms ?? Infinity)]));
    },
  };
}
