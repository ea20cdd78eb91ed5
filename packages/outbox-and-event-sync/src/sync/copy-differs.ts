import { OutboxError } from '@quorate/outbox-and-event-sync';

/** A target refuses a batch because the copies of some tables are wrong, or would become so. The run has them loaded again. */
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
