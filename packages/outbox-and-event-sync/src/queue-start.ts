import type { SqlConnection } from '@quorate/sql';
import { sql } from './sql.gen.js';

/**
 * Messages that are deleted between two moves. Looks at the outbox pass over this many deleted rows without noticing. More
 * moves would not help, because each leaves old versions of the partitions' rows behind.
 */
const MOVE_AFTER = { busy: 5_000, idle: 2_000 };

/**
 * Moves the place at which looks at a partition begin behind the messages that are published.
 *
 * While somebody holds an old snapshot (a dump, a long report), PostgreSQL keeps deleted rows, and every look would pass over
 * all of them. Measured: 200,000 of them raise the delay of a message from 13 ms to 1 s. A number below the start must never appear again, but transactions may still be open that have drawn one. They
 * hold a lock on the table since before they drew it. So this notes the last number, then the transactions with that lock, and
 * moves the start when those have ended.
 */
export class QueueStart {
  readonly #query: SqlConnection['query'];
  #partitions: readonly number[] = [];
  #moving = false;
  /** The first move is due at once, because a relay that took over begins at the very first number. */
  #deleted = MOVE_AFTER.busy;
  #noted: { readonly last: string; readonly writers: ReadonlySet<string> } | undefined;

  constructor(query: SqlConnection['query']) {
    this.#query = query;
  }

  deleted(count: number): void {
    this.#deleted += count;
  }

  looked(partitions: readonly number[]): void {
    this.#partitions = partitions;
  }

  /** Never rejects: this only speeds looks up, and the next move tries again. */
  async moveIfDue(relay: 'busy' | 'idle'): Promise<void> {
    if (this.#deleted < MOVE_AFTER[relay] || this.#moving || this.#partitions.length === 0) return;
    this.#deleted = 0;
    this.#moving = true;
    await this.#move().catch(() => undefined);
    this.#moving = false;
  }

  async #move(): Promise<void> {
    this.#noted ??= { last: await this.#lastNumber(), writers: new Set(await this.#writers()) };
    const { last, writers } = this.#noted;
    const open = writers.size === 0 ? [] : await this.#writers();
    // A transaction that was prepared has another name since.
    if (open.some((writer) => writers.has(writer) || writer.startsWith(PREPARED))) return;
    await this.#query('select outbox_move_start($1::integer[], $2::bigint)', [this.#partitions, last]);
    this.#noted = undefined;
  }

  async #lastNumber(): Promise<string> {
    const { rows } = await this.#query<{ last: string }>(
      'select (case when is_called then last_value else last_value - 1 end)::text as last from outbox_message_seq_seq',
    );
    return rows[0]?.last ?? '0';
  }

  async #writers(): Promise<string[]> {
    const { rows } = await this.#query<{ writer: string }>(sql['writers.postgres']);
    return rows.map(({ writer }) => writer);
  }
}

const PREPARED = '-1/';
