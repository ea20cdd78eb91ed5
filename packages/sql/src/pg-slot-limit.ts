import { abortable, type ErrorReporter, type Runtime, sleep } from '@quorate/runtime';
import { SqlError, sqlStateOf } from '@quorate/sql';
import type { PgReplicationClient } from './pg-replication-client.js';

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
  readonly #stop = new AbortController();
  readonly #watching: Promise<void>;
  #isBehind = false;

  constructor(
    private readonly maxBytes: number,
    private readonly connect: () => PgReplicationClient,
    private readonly runtime: Runtime,
    private readonly report: ErrorReporter,
  ) {
    this.#watching = this.#watch();
  }

  /** Resolves when no check is under way any more. */
  stop(): Promise<void> {
    this.#stop.abort();
    return this.#watching;
  }

  async #watch(): Promise<void> {
    const { signal } = this.#stop;
    try {
      while (!this.exceeded.aborted) {
        await this.#check(signal).catch((error: unknown) => {
          if (signal.aborted) throw error;
          this.report(error, 'checking how much log a slot holds back failed');
        });
        await sleep(this.runtime, CHECK_MS, { signal });
      }
    } catch {
      // It was stopped.
    }
  }

  async #check(signal: AbortSignal): Promise<void> {
    const client = this.connect();
    // A lost connection also fails the query under way.
    client.on('error', () => undefined);
    try {
      await abortable(client.connect(), signal);
      const names = [...this.slots].map((name) => `'${name}'`).join(', ');
      const { rows } = await client.query(
        `select slot_name as name, active_pid as pid, pg_wal_lsn_diff(
           case when pg_is_in_recovery() then pg_last_wal_replay_lsn() else pg_current_wal_lsn() end, restart_lsn
         )::float8 as bytes
         from pg_replication_slots where slot_name in (${names})`,
      );
      for (const { name, pid, bytes } of rows as {
        name: string;
        pid: number | null;
        bytes: number | string;
      }[]) {
        const figures = `it held back ${String(bytes)} bytes of log, and maxRetainedBytes is ${String(this.maxBytes)}`;
        if (Number(bytes) > this.maxBytes) {
          this.#exceeded.abort(figures);
          await drop(client, name, pid);
        } else if (Number(bytes) > this.maxBytes / 2 && !this.#isBehind) {
          this.report(new SqlError('SLOT_BEHIND', figures), `the consumer of slot ${name} is far behind`);
        }
        this.#isBehind = Number(bytes) > this.maxBytes / 2;
      }
    } finally {
      await client.end().catch(() => undefined);
    }
  }
}

/** Drops a slot, also one that is being read. A temporary one ends with its reader. */
async function drop(client: PgReplicationClient, name: string, pid: number | null): Promise<void> {
  if (pid !== null) await client.query(`select pg_terminate_backend(${String(pid)})`);
  await client.query(`DROP_REPLICATION_SLOT ${name} WAIT`).catch((error: unknown) => {
    if (sqlStateOf(error) !== UNDEFINED_OBJECT) throw error;
  });
}
