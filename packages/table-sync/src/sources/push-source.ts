/** The collect step for events of an outbox or a broker. */
import { abortable, type Deferred, deferred } from '@quorate/runtime';
import { OutboxError } from '../errors.js';
import type { Change, SyncSource } from '../contract.js';

/** A source that handlers feed. For one run of `synchronize` at a time. */
export interface PushSource<Row> extends SyncSource<Row> {
  /**
   * Resolves when the change is stored or quarantined. Return it from the handler of a relay or a subscription, so that the
   * message is acknowledged only then. Waits while no run collects. Rejects with `SYNC_INTERRUPTED` when its batch fails, and
   * with the signal's reason.
   */
  readonly push: (change: Change<Row>, signal?: AbortSignal) => Promise<void>;
}

/** A source that never ends. Changes that wait together make one batch, so the handlers' `concurrency` bounds its size. */
export function pushSource<Row>(): PushSource<Row> {
  const waiting = new Map<Deferred<boolean>, Change<Row>>();
  let pushed = deferred();
  return {
    async push(change, signal) {
      signal?.throwIfAborted();
      const stored = deferred<boolean>();
      waiting.set(stored, change);
      pushed.resolve();
      if (!(await abortable(stored.promise, signal).finally(() => waiting.delete(stored))))
        throw new OutboxError(
          'SYNC_INTERRUPTED',
          'synchronize ended before it confirmed the change; push it again',
        );
    },
    async *collect(_after, signal) {
      for (;;) {
        while (waiting.size === 0) {
          pushed = deferred();
          await abortable(pushed.promise, signal);
        }
        const batch = new Map(waiting);
        waiting.clear();
        let isStored = false;
        try {
          // The outbox or the broker remembers the position.
          yield { changes: [...batch.values()], position: 'pushed' };
          isStored = true;
        } finally {
          for (const stored of batch.keys()) stored.resolve(isStored);
        }
      }
    },
  };
}
