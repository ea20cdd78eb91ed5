import { eventChannel } from '@quorate/runtime';

const PACKAGE = 'durable-log';

/** A group of records was written, and made durable where one of them asked for it. */
export interface GroupCommittedEvent {
  readonly directory: string;
  readonly records: number;
  readonly bytes: number;
  /** How long the sync took, in milliseconds; undefined when there was none. */
  readonly syncMs: number | undefined;
}

/** The rest of writes that were never acknowledged was cut off after a crash. */
export interface TailRepairedEvent {
  readonly file: string;
  /** The offset at which the records end. */
  readonly offset: number;
  readonly bytes: number;
}

/** The storage has failed and refuses everything. */
export interface StorageFailedEvent {
  readonly place: string;
  readonly error: Error;
}

/** The events of this package, on `quorate:durable-log:<event>`. */
export const storageEvents = Object.freeze({
  groupCommitted: eventChannel<GroupCommittedEvent>(PACKAGE, 'group-committed'),
  tailRepaired: eventChannel<TailRepairedEvent>(PACKAGE, 'tail-repaired'),
  storageFailed: eventChannel<StorageFailedEvent>(PACKAGE, 'storage-failed'),
});
