/**
 * The tasks that this worker has put back because the `concurrency` of their key was used up. Nobody knows when such a slot will be
 * free, so the worker wakes the first task of a line when it frees one, and from time to time for the slots of other processes. The
 * lines only save time: a task that is forgotten comes back by itself.
 */
import type { Runtime } from '@quorate/runtime';
import type { Backlog } from '../stores/backlog.js';
import type { Identity } from '../stores/identity.js';
import { inBatches } from '../stores/task-table.js';

/** A task in a line. */
interface Waiter extends Identity {
  readonly priority: number;
  readonly createdMs: number;
}

interface Line {
  readonly waiters: Waiter[];
  /** The slots that were freed here since the last task was woken. */
  freed: number;
  askAt: number;
}

/** A task that has left its line to be woken. */
interface Turn extends Identity {
  readonly line: Line;
}

const MAX_WAITERS = 10_000;
/** The most tasks of a line that one poll tries for one slot. */
const MAX_ROUNDS = 16;
const ASK_MS = 1_000;
const AWAY_MS = { first: 5_000, most: 60_000 };

/** See the top of this file. */
export class KeyLines {
  readonly #runtime: Runtime;
  readonly #lines = new Map<string, Line>();
  readonly #lineOf = new Map<string, Line>();

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  /** Whether the task stands in a line. */
  has(id: string): boolean {
    return this.#lineOf.has(id);
  }

  /** Puts a task into the line of a bucket, and returns the time after which it comes back by itself. */
  join(bucket: string, waiter: Waiter, refusals: number): number {
    const line = this.#lines.get(bucket) ?? {
      waiters: [],
      freed: 0,
      askAt: this.#runtime.monotonic() + ASK_MS,
    };
    this.#lines.set(bucket, line);
    const isAhead = ({ priority, createdMs }: Waiter): boolean =>
      priority === waiter.priority ? createdMs <= waiter.createdMs : priority > waiter.priority;
    line.waiters.splice(line.waiters.findLastIndex(isAhead) + 1, 0, waiter);
    this.#lineOf.set(waiter.id, line);
    if (line.waiters.length > MAX_WAITERS) this.#lineOf.delete(line.waiters.pop()?.id ?? '');
    return (Math.min(AWAY_MS.most, AWAY_MS.first * 2 ** refusals) * (1 + this.#runtime.random())) / 2;
  }

  /** The task was claimed again. */
  leave(id: string): void {
    const waiters = this.#lineOf.get(id)?.waiters;
    waiters?.splice(
      waiters.findIndex((one) => one.id === id),
      1,
    );
    this.#lineOf.delete(id);
  }

  /** A slot of the bucket is free. Returns whether a task waits for it. */
  freed(bucket: string): boolean {
    const line = this.#lines.get(bucket);
    if (line !== undefined) line.freed++;
    return line !== undefined;
  }

  /** Wakes the tasks whose turn has come. One that no longer waits, as after a `replace`, passes its turn on. */
  async wake(backlog: Backlog, isHeld: (id: string) => boolean, onAnswer?: () => void): Promise<void> {
    for (let round = 0; round < MAX_ROUNDS; round++) {
      const turns = this.#takeDue(isHeld);
      let missed = 0;
      for (const batch of inBatches(turns)) {
        const ids = batch.map(({ id }) => id);
        const woken = await (backlog.wake?.(batch) ?? backlog.change(ids, 'wake').then(() => ids));
        for (const { id, line } of batch) if (!woken.includes(id)) line.freed++;
        missed += batch.length - woken.length;
        onAnswer?.();
      }
      if (missed === 0) return;
    }
  }

  /** Removes and returns the tasks to wake now. One that `isHeld` is still on its way back to the table. */
  #takeDue(isHeld: (id: string) => boolean): Turn[] {
    const now = this.#runtime.monotonic();
    const due: Turn[] = [];
    for (const [bucket, line] of this.#lines) {
      const next = line.waiters.slice(0, Math.max(line.freed, Number(line.askAt <= now)));
      if (line.waiters.length === 0) this.#lines.delete(bucket);
      if (next.length === 0 || next.some(({ id }) => isHeld(id))) continue;
      [line.freed, line.askAt] = [0, now + ASK_MS];
      due.push(...next.map(({ id, mark }) => ({ id, mark, line })));
    }
    for (const { id } of due) this.leave(id);
    return due;
  }
}
