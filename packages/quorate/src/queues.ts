/** The queues of `quorate()`, those of the parts that are switched off included. */
import type { TableRelay } from '@quorate/outbox';
import { watchSchedules, watchTopics } from '@quorate/outbox/internal';
import type { ErrorReporter, Health, QueueSource, QueueStatus, Runtime } from '@quorate/runtime';
import { worstHealth } from '@quorate/runtime/internal';
import type { AnyDatabase } from './any-database.js';

/** The parts that have queues. */
export interface QueueParts {
  readonly db: AnyDatabase;
  readonly runtime: Runtime;
  readonly report: ErrorReporter;
  readonly relay: () => TableRelay | undefined;
  readonly coordinator: QueueSource;
  readonly schedules: QueueSource | undefined;
}

/** All queues of one database. */
export interface AllQueues extends QueueSource {
  /** Begins to watch the queues for which this process has no part. */
  start(): void;
  /** The health of those. */
  health(): Health;
  stop(): Promise<unknown>;
}

/** Asks each part for its rows, and reads those of a missing part itself. */
export function allQueues({ db, runtime, report, relay, coordinator, schedules }: QueueParts): AllQueues {
  const ofTopics = watchTopics(db, { runtime, report });
  const ofSchedules = watchSchedules(db, { runtime, report });
  async function topicRows(): Promise<QueueStatus[]> {
    const asked = relay();
    try {
      return await (asked ?? ofTopics).queues();
    } catch (error) {
      if (asked === relay()) throw error;
      // The relay has closed meanwhile, and aborted its statements.
      return ofTopics.queues();
    }
  }
  return {
    queues: () => rowsOf([{ queues: topicRows }, coordinator, schedules ?? ofSchedules]),
    start() {
      if (relay() === undefined) ofTopics.start();
      else void ofTopics.stop();
      if (schedules === undefined) ofSchedules.start();
    },
    health: () => worstHealth(ofTopics.health(), ofSchedules.health()),
    stop: () => Promise.all([ofTopics.stop(), ofSchedules.stop()]),
  };
}

/** The queues as a part of the inspector, which judges them by their rows. */
export function queuePart(source: QueueSource): QueueSource & { health(): undefined } {
  return { health: () => undefined, queues: () => source.queues() };
}

/** Asks the parts one after the other, so that it takes one connection of the pool. */
export async function rowsOf(parts: readonly QueueSource[]): Promise<QueueStatus[]> {
  const rows: QueueStatus[] = [];
  for (const part of parts) rows.push(...(await part.queues()));
  return rows;
}
