/** Brings new messages, such as a cancellation, to the runs of this process: when it is notified, and otherwise with a poll. */
import type { Runtime, Timer } from '@quorate/runtime';
import { detached } from '@quorate/runtime/internal';
import type { Store } from '../../stores/store.js';
import type { Failures } from '../host/failures.js';
import type { Run } from '../run/run.js';

/** The parts and settings of a {@link MailWatch}, all checked. */
export interface MailWatchOptions {
  readonly store: Store;
  readonly runtime: Runtime;
  readonly failures: Failures;
  readonly pollMs: number;
  readonly leaseMs: number;
  readonly runs: () => Run[];
  /** Reads the mail of a run. Never rejects. */
  readonly deliver: (id: string) => Promise<void>;
}

/** See the top of this file. */
export class MailWatch {
  readonly #options: MailWatchOptions;
  /** Set from the start of a pause until the end of the poll that follows it. */
  #next: Timer | undefined;

  constructor(options: MailWatchOptions) {
    this.#options = options;
  }

  /** Polls for as long as there are runs, unless their renewals bring the mail just as soon. */
  start(): void {
    const { store, runtime, failures, pollMs, leaseMs, runs } = this.#options;
    if (this.#next !== undefined || store.mailCounts === undefined || pollMs >= leaseMs / 3) return;
    const poll = async (): Promise<void> => {
      await this.#poll().catch(failures.extraPoll);
      this.#next = undefined;
      if (runs().length > 0) this.start();
    };
    this.#next = detached(() => runtime.setTimer(pollMs, () => void poll()));
  }

  /** Delivers the mail of some sagas. Returns the number of them that this process holds. */
  notified(hasMail: (id: string) => boolean): number {
    const runs = this.#options.runs().filter(({ id }) => hasMail(id));
    for (const run of runs) void this.#deliver(run);
    return runs.length;
  }

  async #poll(): Promise<void> {
    const { store, pollMs, runs } = this.#options;
    // Most runs are short, and their next write brings the mail.
    const long = runs().filter((run) => run.renewable && run.nowMs() - run.instance.nowMs >= pollMs / 2);
    if (long.length === 0) return;
    const counts = await store.mailCounts?.(long.map(({ id }) => id));
    await Promise.all(
      long.filter((run) => (counts?.get(run.id) ?? 0) > run.mailCount).map((run) => this.#deliver(run)),
    );
  }

  async #deliver(run: Run): Promise<void> {
    // A write in flight may be older than the message.
    if (!run.renewable) await run.writer.last?.catch(() => undefined);
    await this.#options.deliver(run.id);
  }
}
