import type { Index, SnapshotMeta } from '@quorate/durable-log';
import type { EntryLog } from './entry-log.js';
import { type Configuration, encodeConfiguration } from './membership.js';

/**
 * The part of a core's status that describes its log. Cores copy the fields one by one: a node reads the status after every
 * message, and a spread made that four times as slow.
 */
export interface LogStatus {
  readonly commit: Index;
  readonly applied: Index;
  /** Entries up to here are durable on this node. */
  readonly stable: Index;
  readonly first: Index;
  readonly last: Index;
}

/**
 * Describes a snapshot of the applied entries, after which `configuration` is in force. Undefined on a node that knows no
 * members yet.
 */
export function appliedSnapshot(log: EntryLog, configuration: Configuration): SnapshotMeta | undefined {
  if (configuration.voters.length === 0) return undefined;
  const { applied: index } = log;
  return { index, term: log.term(index) ?? 0, membership: encodeConfiguration(configuration) };
}
