/** The one document that holds the {@link LeaseTable}. A heartbeat costs one read and one write, whatever it renews. */
import type { PausedTopicStore } from '@quorate/outbox/internal';
import { OUTBOX_STATE } from './layout.js';
import { LeaseTable } from './lease-table.js';
import type { Statements } from './statements.js';
import { VersionedDocument } from './versioned.js';

/** Reads and changes the table. */
export class LeaseDocument implements PausedTopicStore {
  readonly #document: VersionedDocument;

  constructor(statements: Statements) {
    this.#document = new VersionedDocument(statements, OUTBOX_STATE, 'relays');
  }

  async read(): Promise<LeaseTable> {
    const { state, now } = await this.#document.read();
    return new LeaseTable(state, now);
  }

  /** `change` may be called again after a conflict. */
  change<Result>(change: (table: LeaseTable) => Result, signal?: AbortSignal): Promise<Result> {
    return this.#document.change(({ state, now }) => {
      const table = new LeaseTable(state, now);
      const result = change(table);
      return { result, set: { state: table.text } };
    }, signal);
  }

  set(topic: string, isPaused: boolean): Promise<void> {
    return this.change((table) => {
      table.setPaused(topic, isPaused);
    });
  }

  async list(): Promise<string[]> {
    return (await this.read()).paused;
  }
}
