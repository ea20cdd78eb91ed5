/**
 * Stores the changes of a function saga, alone or in the transaction of a step. It is:
 *
 * - `working` while the machine holds all that is durable, so that it may be written;
 * - `committing` while only the database knows whether a step's transaction has happened. A hand-over then writes nothing.
 */
import type { SqlTransaction } from '@quorate/sql';
import type { StoreRow } from '../stores/store.js';
import type { FunctionMachine } from './function-machine.js';
import type { Journal } from './journal.js';
import type { Run } from './run.js';

/** See the top of this file. */
export class FunctionWriter {
  readonly #run: Run;
  readonly #journal: Journal;
  readonly #saga: FunctionMachine;
  #state: 'working' | 'committing' = 'working';

  constructor(journal: Journal, saga: FunctionMachine) {
    this.#run = journal.run;
    this.#journal = journal;
    this.#saga = saga;
  }

  async write(why: 'decision' | 'retry', untilMs = 0, status?: 'stuck'): Promise<void> {
    if (this.#run.isStopped()) return;
    const record = this.#saga.takeChanges(status);
    await (this.#run.writer.last = this.#journal.write(this.#journal.row(why, record, untilMs), record));
  }

  /** Commits `work` together with the change of these steps that it returns. If it rejects, they have not changed. */
  async commitWith(
    names: string[],
    timeoutMs: number | undefined,
    work: (tx: SqlTransaction) => Promise<() => void>,
  ): Promise<void> {
    let sent: { readonly row: StoreRow; readonly takeBack: () => void } | undefined;
    const rolledBack = (): void => {
      sent?.takeBack();
      if (sent !== undefined && this.#run.untilDeadlineMs() <= 0) this.#journal.onLate();
      [sent, this.#state] = [undefined, 'working'];
    };
    const result = await this.#run.writer
      .saveAfter(async (tx) => {
        rolledBack();
        const change = await work(tx);
        this.#saga.takeAnswers();
        const takeBack = this.#saga.table.savepoint(names);
        change();
        this.#state = 'committing';
        this.#run.point('deciding');
        return (sent = { row: this.#journal.row('decision', this.#saga.takeChanges(), 0), takeBack }).row;
      }, timeoutMs)
      .catch((error: unknown) => {
        rolledBack();
        throw error;
      });
    if (sent === undefined || result === 'stopped') return;
    this.#state = 'working';
    this.#journal.decided(sent.row, result.mail);
  }

  handOverRow(): StoreRow | undefined {
    if (this.#state !== 'working') return undefined;
    this.#saga.takeAnswers();
    this.#saga.table.handOver(this.#saga.inFlight.keys());
    return this.#journal.row('retry', this.#saga.takeChanges(), 0);
  }
}
