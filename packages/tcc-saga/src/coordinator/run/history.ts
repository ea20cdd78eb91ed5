/**
 * A run's memory of earlier transactions, and the way back to the tables when the database has lost them.
 *
 * After an asynchronous fail-over the run may know more than the database: a debit that was committed with its record, a signal,
 * the end of a child. Writing the next state on top would hide the loss. So each write carries its `Basis`, and a store refuses
 * it unless the basis holds.
 */
import { describeValue } from '@quorate/runtime/internal';
import type { SagaRecord, StepRecord } from '../../core/saga.js';
import { isWait } from '../../core/step-table.js';
import { TccSagaError } from '../../errors.js';
import type { StoredMessage } from '../../stores/mail.js';
import {
  type CheckedRow,
  type ClaimedInstance,
  type Columns,
  stateOf,
  type AnyStore,
  type StoreRow,
} from '../../stores/store.js';

const mayHaveLostCommits = (): TccSagaError =>
  new TccSagaError(
    'SAGA_HISTORY_LOST',
    'the database has restarted or failed over, and may have lost its last commits; sagas go on from what it has, and repeat the steps that were in flight',
  );

/** The writes of one run, as far as it knows their outcome. */
export class History {
  readonly #instance: ClaimedInstance;
  readonly #owner: string;
  #confirmed: Columns;
  #unanswered: Columns | undefined;
  /** Whether the run may have compensated or cancelled something. */
  #hasTurned: boolean;
  #ended: readonly string[] = [];

  constructor(instance: ClaimedInstance, owner: string) {
    const { record, state = stateOf(record) } = instance;
    this.#instance = instance;
    this.#owner = owner;
    this.#confirmed = { status: record.status, state };
    this.#hasTurned = record.reason !== undefined;
  }

  /** The next write depends on the end of this instance. */
  dependOnEnd(id: string): void {
    this.#ended = [...this.#ended, id];
  }

  /** The row with its basis. `lastMessage` is from `markOfLast`. */
  check(row: StoreRow, lastMessage: string): CheckedRow {
    const basis = {
      confirmed: this.#confirmed,
      unanswered: this.#unanswered,
      owner: this.#owner,
      server: this.#instance.server,
      lastMessage,
      ended: this.#ended,
    };
    return { state: stateOf(row.record), basis, ...row };
  }

  confirmed({ record, state, basis }: CheckedRow): void {
    this.#confirmed = { status: record.status, state };
    this.#hasTurned = record.reason !== undefined;
    this.#ended = this.#ended.slice(basis.ended.length);
  }

  /** Only a decision matters here: any other write ends the lease if it takes effect. */
  unanswered({ why, record, state }: CheckedRow): void {
    if (why === 'decision') this.#unanswered = { status: record.status, state };
  }

  /**
   * Finds out why the run was refused. If the database has gone back, the instance is made due, and this returns the error to
   * report.
   *
   * Other services have not gone back, so the instance keeps its direction. One that was going back is cancelled. One that was
   * going forward gets `graceMs` to repeat its steps before its deadline can turn it.
   */
  async resume(store: AnyStore, graceMs: number, nowMs: number): Promise<Error | undefined> {
    const { id } = this.#instance;
    const [found] = await store.find({ ids: [id], limit: 1 });
    if (found === undefined)
      return new TccSagaError(
        'SAGA_HISTORY_LOST',
        `the database no longer has saga ${describeValue(id)}, as after a fail-over to a standby that lagged; undo by hand what its steps did in other services, unless it has ended and was pruned`,
      );
    if (found.endedMs !== undefined) return undefined;
    if (this.#hasTurned && found.record.reason === undefined) {
      const cancel: StoredMessage = { atMs: nowMs, by: this.#owner, order: { type: 'cancel' } };
      await store.post(undefined, id, JSON.stringify(cancel));
    }
    if (!(await store.reopen(this.#instance, this.#owner, graceMs))) return undefined;
    return mayHaveLostCommits();
  }
}

/**
 * Reads the mark that `Store.reopen` leaves on a saga. Its last owner did not die, so the steps that were in flight lose no
 * attempt. They may have had their effect, as after a hand-over.
 */
export function afterReopening({ spared, ...record }: SagaRecord & { readonly spared?: true }): {
  readonly record: SagaRecord;
  readonly sparedDeaths: number;
} {
  if (spared !== true) return { record, sparedDeaths: 0 };
  const steps = Object.entries(record.steps).map(([name, step]): [string, StepRecord] => {
    const isCall = step.via === undefined && step.untilMs === undefined && !isWait(step);
    const wasInFlight = isCall && step.state === 'running' && step.unstorable !== true;
    return [name, wasInFlight ? { ...step, unsure: true, handOvers: (step.handOvers ?? 0) + 1 } : step];
  });
  return { record: { ...record, steps: Object.fromEntries(steps) }, sparedDeaths: 1 };
}
