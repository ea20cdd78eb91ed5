/** The service's database, as the link uses it. */
import {
  type AnyDatabase,
  type AnyInbox,
  batchesOf,
  deferStartOf,
  inboxIn,
  type MessageTable,
  ROUTE_HEADER,
  type storesOf,
} from '@quorate/outbox/internal';
import { withDeadline } from '@quorate/runtime/internal';
import type { LinkSettings } from './link-options.js';
import type { AnyMessage } from './routes.js';

interface Agreement {
  readonly value: string;
  /** Whether this call has stored the value. */
  readonly isNew: boolean;
}

/** The outbox and the inbox. */
export interface LinkStore extends MessageTable {
  /** Runs `work` in a transaction, unless the service's inbox has the mark. Settles only when `work` has really ended. */
  readonly once: (
    mark: AnyMessage | string,
    signal: AbortSignal,
    work: (tx: unknown, inbox: AnyInbox) => unknown,
  ) => Promise<unknown>;
  /** The same for a batch. `work` gets the marks that are new, if there are any. */
  readonly onceEach: (
    marks: readonly AnyMessage[],
    signal: AbortSignal,
    work: (tx: unknown, inbox: AnyInbox, fresh: readonly AnyMessage[]) => unknown,
  ) => Promise<unknown>;
  /** Whether a transaction sees a mark of the service's inbox. Always false on MongoDB, where the session tells. */
  readonly sees: (tx: unknown, mark: string) => Promise<boolean>;
  /** Stores `value` under a name that all services of the database share, unless there is one. Returns the one that is stored. */
  readonly agree: (name: string, value: string, signal?: AbortSignal) => Promise<Agreement>;
  /** Whether the oldest event that waits under a name was written without a link. */
  readonly beginsUnrouted: (queue: string) => Promise<boolean>;
  /** Whether such a name has a value. */
  readonly isAgreed: (name: string) => Promise<boolean>;
}

/** The consumer whose marks are the values of `agree`. Nothing prunes it. */
const NAMES = 'quorate:names';

/** The store of a link. */
export function linkStore(
  { db, inbox }: { readonly db: AnyDatabase; readonly inbox?: (() => AnyInbox) | undefined },
  stores: ReturnType<typeof storesOf>,
  { service, runtime, reporting }: LinkSettings,
): LinkStore {
  const inboxOf = (consumer: string): AnyInbox => inboxIn(stores.place, { consumer, ...reporting });
  const [own, names] = [inboxOf(service), inboxOf(NAMES)];
  return {
    ...stores.messages(runtime),
    once(mark, signal, work) {
      const marks = inbox?.() ?? own;
      return untilEnded(signal, (run) =>
        marks.transaction(db, mark, (tx) => run(() => work(tx, marks)), { signal }),
      );
    },
    onceEach(batch, signal, work) {
      const marks = inbox?.() ?? own;
      return untilEnded(signal, (run) =>
        batchesOf(marks)(db, batch, (tx, fresh) => run(() => work(tx, marks, fresh)), { signal }),
      );
    },
    sees: async (tx, mark) => stores.wrapsTransactions && (inbox?.() ?? own).has(tx, mark),
    async agree(name, value, signal) {
      const { result, outcome } = await names.transaction(db, name, () => value, signal && { signal });
      return { value: result, isNew: outcome === 'executed' };
    },
    async beginsUnrouted(topic) {
      const limit = { timeoutMs: 10_000, what: 'reading the oldest event of a topic' };
      const [oldest] = await withDeadline(runtime, limit, () =>
        stores.admin.findMessages({ topic, state: 'waiting', limit: 1 }),
      );
      return oldest !== undefined && { ...oldest.headers }[ROUTE_HEADER] === undefined;
    },
    isAgreed: (name) =>
      withDeadline(runtime, { timeoutMs: 10_000, what: 'reading the owner of a topic' }, () =>
        names.has(db, name),
      ),
  };
}

/** Runs a transaction, which passes the user's code to `run`. Settles only when that code has really ended. */
async function untilEnded(
  signal: AbortSignal,
  transact: (run: (work: () => unknown) => Promise<void>) => Promise<unknown>,
): Promise<unknown> {
  const start = deferStartOf(signal);
  let running: unknown;
  try {
    // A result would be stored for duplicates, and nobody reads it.
    return await transact(async (work) => {
      signal.throwIfAborted();
      start?.();
      await (running = work());
    });
  } catch (error) {
    // A transaction ends at its signal, but a subscriber that goes on must keep its slot.
    await Promise.allSettled([running]);
    throw error;
  } finally {
    // A duplicate has no work, and its handler may go on.
    start?.();
  }
}
