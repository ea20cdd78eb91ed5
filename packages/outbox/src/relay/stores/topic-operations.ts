/** The operations on whole topics. */
import { identifierOption, optionNames } from '@quorate/runtime';
import type { Dialect, SqlTransaction } from '@quorate/sql';
import type { Session } from '../../database/event-database.js';
import { isMark } from '../../messages/removal-marks.js';
import type { PausedTopicStore } from '../../store-contracts/paused-topic-store.js';
import { allowRemoval, type Remover, removeWaiting } from './removal.js';

/** Options of the calls that remove messages. */
export interface RemovalOptions {
  /** A transaction of the caller's, or a session on MongoDB. The removal counts if and only if it commits. @defaultValue none */
  readonly tx?: SqlTransaction<Dialect> | Session | undefined;
}

/** Pauses, resumes and empties topics in all processes. A relay notices a pause with its next heartbeat, after a third of `leaseMs` at most. */
export interface TopicAdmin {
  /** Starts no further handler of a topic, also after a restart. Its messages wait in order, and publishing goes on. Idempotent. */
  pause(topic: string): Promise<void>;
  /** Goes on with the messages that wait. Idempotent. */
  resume(topic: string): Promise<void>;
  /** The topics that are paused, sorted. */
  paused(): Promise<string[]>;
  /**
   * Removes the messages with this id that are scheduled, wait, or wait for another attempt. `removed`: no handler starts for
   * them any more. `running`: one has started, and goes on. `missing`: it was handled, is a dead letter, or never existed.
   * It reads all messages of the outbox, and calls {@link TopicAdmin.allowRemoval} if one is due.
   */
  remove(topic: string, id: string, options?: RemovalOptions): Promise<'removed' | 'running' | 'missing'>;
  /** Removes all messages of a topic that have not started, and returns their number. Dead letters stay. */
  clear(topic: string, options?: RemovalOptions): Promise<number>;
  /**
   * Makes all relays record each start of the topic's messages from now on, which costs a write. The first call waits for
   * their next heartbeats. Rejects with the code `REMOVAL_UNCONFIRMED` if a relay is silent for 30 seconds, as one of 1.0.0 is.
   */
  allowRemoval(topic: string): Promise<void>;
}

/** The operations on a store. `changed` runs after each pause and resume. */
export function topicAdminOf(
  store: PausedTopicStore,
  remover: Remover,
  changed?: (topic: string, isPaused: boolean) => void,
): TopicAdmin {
  const set = async (topic: string, isPaused: boolean): Promise<void> => {
    await store.set(identifierOption('topic', topic), isPaused);
    changed?.(topic, isPaused);
  };
  const remove = (
    topic: string,
    id: string | undefined,
    options: RemovalOptions = {},
  ): ReturnType<typeof removeWaiting> =>
    removeWaiting(
      remover,
      { topic: identifierOption('topic', topic), id },
      optionNames('options', options, { tx: true }).tx,
    );
  return {
    pause: (topic) => set(topic, true),
    resume: (topic) => set(topic, false),
    paused: async () => (await store.list()).filter((entry) => !isMark(entry)).sort(),
    async remove(topic, id, options) {
      const { removed, isLeft } = await remove(topic, identifierOption('id', id), options);
      return isLeft ? 'running' : removed > 0 ? 'removed' : 'missing';
    },
    clear: async (topic, options) => (await remove(topic, undefined, options)).removed,
    allowRemoval: async (topic) => allowRemoval(remover, identifierOption('topic', topic)),
  };
}
