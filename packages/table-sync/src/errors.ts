import { QuorateError } from '@quorate/runtime';
import { isError } from '@quorate/runtime/internal';

/** The base of this package's errors. It shares its brand with the class of `@quorate/outbox`, so `instanceof` accepts either. */
export class OutboxError extends QuorateError {
  static override readonly brand: string = '@quorate/outbox-and-event-sync#OutboxError';
}

/** The copies of some tables are wrong, or would become so. The run has them loaded again, unless it only reports differences. */
export class CopyDiffersError extends OutboxError {
  static override readonly brand: string = '@quorate/outbox-and-event-sync#CopyDiffersError';

  /** `tables` are `id`s. */
  constructor(
    readonly tables: readonly string[],
    readonly reason: string,
    cause?: unknown,
  ) {
    super('COPY_DIFFERS', `the copy of ${tables.join(', ')} has to be loaded again: ${reason}`, { cause });
  }
}

/** The target cannot take a reload of single tables now. The run continues with a new load of all. */
export class ReloadRefusedError extends OutboxError {
  static override readonly brand: string = '@quorate/outbox-and-event-sync#ReloadRefusedError';

  constructor(why: string) {
    super('SYNC_INTERRUPTED', `the target cannot reload single tables: ${why}`);
  }
}

/** The facts of a {@link WriteRefusedError}, as they travel between processes. */
export interface Refusal {
  readonly code: string;
  readonly reason: string;
  /** The `id`s of the tables at fault. Empty if the run cannot go on without them. */
  readonly tables: readonly string[];
  /** Whether the source's present rows may be accepted, although this change was not. */
  readonly mayReload: boolean;
}

/** A target refuses a batch of a log, and would do so again. */
export class WriteRefusedError extends OutboxError {
  static override readonly brand: string = '@quorate/table-sync#WriteRefusedError';

  constructor(
    readonly refusal: Refusal,
    cause?: unknown,
  ) {
    super(refusal.code, refusal.reason, { cause });
    if (refusal.code === 'WRITE_REFUSED' && isError(cause)) this.#standFor(cause);
  }

  /** Takes on the class of the driver's error and its fields other than `code`, for programs that catch the driver's error. */
  #standFor(cause: Error): void {
    Object.assign(this, Object.fromEntries(Object.entries(cause).filter(([field]) => !(field in this))));
    // `instanceof` knows our own classes by the brands of the constructors along the chain.
    let prototype = Object.getPrototypeOf(cause) as object;
    for (const own of [QuorateError, OutboxError, WriteRefusedError])
      prototype = Object.create(prototype, { constructor: { value: own } }) as object;
    Object.setPrototypeOf(this, prototype);
  }
}
