import { type Loop, startLoop } from '@quorate/runtime/internal';
import { SqlError, sqlStateOf } from '@quorate/sql';
import type { ReaderSettings } from './pg-changes-settings.js';
import { ReplicationSession } from './pg-replication-session.js';

const CHECK_MS = 10_000;
const UNDEFINED_OBJECT = '42704';

/**
 * Keeps slots from filling the server's disk: it checks every ten seconds how much log they hold back, reports when that is
 * half of the limit, and drops them above it. The checks need connections of their own, because a connection that streams
 * changes answers no queries, and a consumer that hangs must not stop them.
 */
export class SlotLimit {
  readonly #exceeded = new AbortController();
  /** Aborts when the limit is exceeded; the reason is a text. */
  readonly exceeded: AbortSignal = this.#exceeded.signal;
  /** The names of the slots to check. */
  readonly slots = new Set<string>();
  readonly #loop: Loop;
  #isBehind = false;

  constructor(
    private readonly maxBytes: number,
    private readonly settings: Omit<ReaderSettings, 'signal'>,
  ) {
    const { runtime, report, timeoutMs } = settings;
    this.#loop = startLoop({
      runtime,
      report,
      what: 'checking how much log a slot holds back',
      turnTimeoutMs: timeoutMs,
      backoff: { minMs: CHECK_MS, maxMs: CHECK_MS },
      turn: async ({ signal }) => {
        await ReplicationSession.once({ ...settings, signal }, (session) => this.#check(session));
        return this.exceeded.aborted ? Infinity : CHECK_MS;
      },
    });
  }

  /** Ends the checks. A slot that is being dropped gets time for that. */
  stop(): Promise<void> {
    return this.#loop.stop(this.exceeded.aborted ? Infinity : 0);
  }

  async #check(session: ReplicationSession): Promise<void> {
    const names = [...this.slots].map((name) => `'${name}'`).join(', ');
    const rows = await session.query<{ name: string; pid: string | null; bytes: string | null }>(
      `select slot_name as name, active_pid as pid, pg_wal_lsn_diff(
         case when pg_is_in_recovery() then pg_last_wal_replay_lsn() else pg_current_wal_lsn() end, restart_lsn
       ) as bytes
       from pg_replication_slots where slot_name in (${names})`,
    );
    for (const { name, pid, bytes: text } of rows) {
      const bytes = Number(text);
      const figures = `it held back ${String(bytes)} bytes of log, and maxRetainedBytes is ${String(this.maxBytes)}`;
      if (bytes > this.maxBytes) {
        this.#exceeded.abort(figures);
        await drop(session, name, pid);
      } else if (bytes > this.maxBytes / 2 && !this.#isBehind) {
        this.settings.report(
          new SqlError('SLOT_BEHIND', figures),
          `the consumer of slot ${name} is far behind`,
        );
      }
      this.#isBehind = bytes > this.maxBytes / 2;
    }
  }
}

/** Drops a slot, also one that is being read. A temporary one ends with its reader. */
async function drop(session: ReplicationSession, name: string, pid: string | null): Promise<void> {
  if (pid !== null) await session.query(`select pg_terminate_backend(${pid})`);
  await session.query(`DROP_REPLICATION_SLOT ${name} WAIT`).catch((error: unknown) => {
    if (sqlStateOf(error) !== UNDEFINED_OBJECT) throw error;
  });
}
