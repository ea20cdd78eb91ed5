import { describeError, QuorateError, type QuorateErrorOptions } from '@quorate/runtime';

/** The base of this package's errors. */
export class OutboxError extends QuorateError {
  static override readonly brand: string = '@quorate/outbox-and-event-sync#OutboxError';
}

/**
 * A message that cannot be published: its payload or headers are not JSON, too large, or against their schema. Nothing was
 * written. Codes `PAYLOAD_NOT_JSON`, `MESSAGE_TOO_LARGE`, `SCHEMA_VIOLATION` and `UNKNOWN_TOPIC`.
 */
export class InvalidMessageError extends OutboxError {
  static override readonly brand: string = '@quorate/outbox-and-event-sync#InvalidMessageError';
}

/** The tables are missing, were emptied, or are not those of this version. Nothing was done. Code `OUTBOX_NOT_MIGRATED`. */
export class OutboxNotMigratedError extends OutboxError {
  static override readonly brand: string = '@quorate/outbox-and-event-sync#OutboxNotMigratedError';

  /** `hasAdvice` says that `what` already tells what to do. */
  constructor(what: string, options?: QuorateErrorOptions, hasAdvice = false) {
    const advice =
      'run migrate(db, outboxSchema) on this database, or check the option schema. ' +
      'If migrate finds nothing to do, tables or functions were dropped or not copied: restore them from a dump';
    super('OUTBOX_NOT_MIGRATED', hasAdvice ? what : `${what}; ${advice}`, options);
  }
}

/** A relay was used against its life cycle: started twice, or after it was closed. Code `RELAY_STATE`. */
export class RelayStateError extends OutboxError {
  static override readonly brand: string = '@quorate/outbox-and-event-sync#RelayStateError';

  constructor(state: string, method = 'start') {
    super('RELAY_STATE', `${method}() was called on a relay that is ${state}; create a new relay`);
  }
}

/**
 * The reason with which a publisher's signal aborts when the relay has lost, or is about to lose, the lease of a
 * partition whose messages were handed over. Another relay will publish them again. Code `LEASE_LOST`.
 */
export class LeaseLostError extends OutboxError {
  static override readonly brand: string = '@quorate/outbox-and-event-sync#LeaseLostError';

  /** The partitions that were lost. */
  readonly partitions: readonly number[];

  constructor(partitions: readonly number[]) {
    super('LEASE_LOST', `the lease of partition ${partitions.join(', ')} is over; stop publishing`);
    this.partitions = partitions;
  }
}

/** The reason with which a publisher's signal aborts when the relay closes and its time to drain is over. Code `RELAY_CLOSED`. */
export class RelayClosedError extends OutboxError {
  static override readonly brand: string = '@quorate/outbox-and-event-sync#RelayClosedError';

  constructor(drainMs: number) {
    super('RELAY_CLOSED', `the relay closes, and ${String(drainMs)} ms to drain are over`);
  }
}

/** A relay on the log has no handler for a message's topic: it fails and is tried again. Code `NO_HANDLER`. */
export class NoHandlerError extends OutboxError {
  static override readonly brand: string = '@quorate/outbox-and-event-sync#NoHandlerError';

  constructor(topic: string, known: readonly string[]) {
    super('NO_HANDLER', `no handler for topic ${JSON.stringify(topic)}; there are: ${known.join(', ')}`);
  }
}

/**
 * Throw it from `handleBatch` to name the message at fault, which saves the search for it. The messages before it run again, then it
 * runs alone, and then the others. If it fails alone, `cause` is its error. Code `BATCH_ITEM_FAILED`.
 */
export class BatchItemError extends OutboxError {
  static override readonly brand: string = '@quorate/outbox#BatchItemError';

  /** Identifies the message in its batch. */
  readonly item: { readonly key: string; readonly seq: number };

  constructor(item: { readonly key: string; readonly seq: number }, cause: unknown) {
    super('BATCH_ITEM_FAILED', `a message of the batch has failed: ${describeError(cause)}`, { cause });
    // A caller without types may pass what `find` has not found. That names no message, and must not hide the cause.
    const { key = '', seq = Number.NaN } = { ...item } as Partial<typeof item>;
    this.item = { key, seq };
  }
}

/** A publisher returned something other than one outcome per message. Code `INVALID_OUTCOME`. */
export class InvalidOutcomeError extends OutboxError {
  static override readonly brand: string = '@quorate/outbox-and-event-sync#InvalidOutcomeError';

  constructor(message: string) {
    super('INVALID_OUTCOME', message);
  }
}
