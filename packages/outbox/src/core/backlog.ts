/**
 * Messages that a relay has read from a log and not finished.
 *
 * Keys finish in any order, but a log remembers one position. So each message notes the end of the last whole transaction
 * before it, and the oldest unfinished message decides how much of the log may be forgotten.
 */
import { type Deliverable, orderKey } from './delivery.js';

/** Unfinished messages in the order of the log. `seq` identifies a message. */
export class Backlog<M extends Deliverable, Position> {
  readonly #open = new Map<number, { message: M; readonly after: Position | undefined }>();
  readonly #blocked = new Set<string>();
  #end: Position | undefined;

  get size(): number {
    return this.#open.size;
  }

  /** The position up to which every message is finished. */
  get finished(): Position | undefined {
    for (const { after } of this.#open.values()) return after;
    return this.#end;
  }

  /** Appends a transaction that ends at `end`; without it, a part of one. */
  append(messages: readonly M[], end: Position | undefined): void {
    for (const message of messages) this.#open.set(message.seq, { message, after: this.#end });
    this.#end = end ?? this.#end;
  }

  /** The oldest wanted messages up to `lastSeq` whose keys are not blocked. */
  page(limit: number, lastSeq: number, isWanted: (message: M) => boolean): M[] {
    const page: M[] = [];
    for (const { message } of this.#open.values()) {
      if (message.seq > lastSeq) break;
      if (!isWanted(message)) continue;
      if (this.#blocked.size > 0 && this.#blocked.has(orderKey(message))) continue;
      if (page.push(message) === limit) break;
    }
    return page;
  }

  finish(message: M): void {
    this.#open.delete(message.seq);
  }

  /** Puts a failed message back to its place, and holds its key back until `unblock`. */
  block(message: M): void {
    const entry = this.#open.get(message.seq);
    if (entry !== undefined) entry.message = message;
    this.#blocked.add(orderKey(message));
  }

  unblock(message: M): void {
    this.#blocked.delete(orderKey(message));
  }
}
