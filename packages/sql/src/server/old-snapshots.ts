/**
 * Names the holder of an old snapshot on PostgreSQL: a dump, a long report, a standby's feedback or a replication slot. The server
 * keeps every row version since, so each poll of a busy table reads more than the one before.
 *
 * A snapshot is old if it outlasts both `MIN_WORK` pieces of work and `MIN_MS`. An idle part sends no statement for this.
 */
import type { ErrorReporter, Health, Runtime, Timer } from '@quorate/runtime';
import { HealthTracker } from '@quorate/runtime/internal';
import type { Dialect, SqlConnection } from '../contract.js';
import { SqlError } from '../errors.js';

const MIN_WORK = 1_000;
const MIN_MS = 30_000;

const OLDEST = `select holder, horizon::text as horizon from (
    select format('the session with pid %s (user %s, application %L)', pid, usename, application_name) as holder,
      coalesce(backend_xid, backend_xmin) as horizon
    from pg_stat_activity
    where pid <> pg_backend_pid() and (datname = current_database() or datname is null)
      and pid not in (select pid from pg_stat_progress_vacuum)
    union all select format('the replication slot %L', slot_name), xmin from pg_replication_slots
    union all select format('the prepared transaction %L', gid), transaction from pg_prepared_xacts where database = current_database()
  ) as holders where horizon is not null order by age(holders.horizon) desc, holder limit 1`;

/** See the top of this file. */
export class OldSnapshots {
  readonly #db: SqlConnection<Dialect>;
  readonly #runtime: Runtime;
  readonly #report: ErrorReporter;
  readonly #health: HealthTracker;
  #work = 0;
  /** The earliest time of the next check; never, once closed. */
  #checkAt = 0;
  #horizon: string | undefined;
  /** Set while a snapshot is named. */
  #recheck: Timer | undefined;

  constructor(db: SqlConnection<Dialect>, runtime: Runtime, report: ErrorReporter) {
    this.#db = db;
    this.#runtime = runtime;
    this.#report = report;
    // Work goes on, and a restart of this process cures nothing.
    this.#health = new HealthTracker(runtime, { stalledAfterMs: Infinity });
  }

  /** Counts a piece of work that has left dead rows. Never rejects. */
  async worked(): Promise<void> {
    if (++this.#work >= MIN_WORK && this.#recheck === undefined && this.#runtime.monotonic() >= this.#checkAt)
      await this.#check();
  }

  /** Undefined unless there is an old snapshot. */
  health(): Health | undefined {
    return this.#recheck && this.#health.health();
  }

  close(): void {
    this.#checkAt = Infinity;
    this.#recheck?.cancel();
  }

  async #check(): Promise<void> {
    this.#work = 0;
    this.#checkAt = this.#runtime.monotonic() + MIN_MS;
    // Not every server shows these views, and the part's own statements report an outage.
    const found = await this.#db.query<{ holder: string; horizon: string }>(OLDEST).catch(() => undefined);
    const oldest = found?.rows[0];
    const isOld = oldest !== undefined && oldest.horizon === this.#horizon && this.#checkAt < Infinity;
    this.#horizon = oldest?.horizon;
    if (isOld && this.#recheck === undefined) {
      const error = new SqlError(
        'OLD_SNAPSHOT',
        `${oldest.holder} keeps PostgreSQL from removing dead rows; end it, or move long reads to a standby without feedback`,
      );
      this.#health.failed(error);
      this.#report(error, 'polls are getting slower');
    }
    if (!isOld) this.#health.succeeded();
    this.#recheck = isOld ? this.#runtime.setTimer(MIN_MS, () => void this.#check()) : undefined;
  }
}
