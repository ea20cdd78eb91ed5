/**
 * Data synchronisation in five steps.
 *
 * ```text
 * collect ─► validate ─► transfer ─► merge ─► receive: the position is saved with the rows
 *               └─► quarantine         └─► conflicts
 * ```
 *
 * The target merges, within its transaction, because only there can nobody change a record between reading and writing it.
 */
import { functionOption, identifierOption, optionNames, type Runtime, systemRuntime } from '@quorate/runtime';
import type { Conflict, SyncSource, SyncTarget } from './contract.js';
import { type ValidationOptions, validator } from './validation.js';

/** The progress of {@link synchronize}. */
export interface SyncProgress {
  /** Changes that were collected. */
  readonly collected: number;
  /** Changes that did not pass `schema` or `validate`. */
  readonly quarantined: number;
  /** Changes that the target received. */
  readonly received: number;
  /** Received changes that were in conflict with a stored record. */
  readonly conflicts: number;
  /** Collected changes per second since the beginning. */
  readonly perSecond: number;
}

/** Options of {@link synchronize}. */
export interface SynchronizeOptions<Row> extends ValidationOptions<Row> {
  /** Names the run: one with the same name goes on where the last ended. One name per source. 1 to 255 bytes. */
  readonly name: string;
  readonly from: SyncSource<Row>;
  readonly to: SyncTarget<Row>;
  /** Called after the batch is stored, so a crash can lose the report. An old change that comes again is a conflict, too. */
  readonly onConflict?: (conflict: Conflict<Row>) => unknown;
  /** Called after each batch. */
  readonly onProgress?: (progress: SyncProgress) => void;
  /** Ends the run after the batch under way. */
  readonly signal?: AbortSignal;
  /** @defaultValue systemRuntime */
  readonly runtime?: Runtime;
}

/**
 * Brings everything from a source to a target, and resolves when the source has no more. Rejects with the first error of
 * source or target, and with the signal's reason; call it again to go on after the last batch that was stored.
 */
export async function synchronize<Row>(options: SynchronizeOptions<Row>): Promise<SyncProgress> {
  optionNames('options', options, {
    name: true,
    from: true,
    to: true,
    schema: true,
    validate: true,
    quarantine: true,
    onConflict: true,
    onProgress: true,
    signal: true,
    runtime: true,
  });
  const { from, to, onConflict, onProgress, signal, runtime = systemRuntime } = options;
  const name = identifierOption('name', options.name);
  functionOption('from.collect', from.collect);
  const valid = validator(options);

  const began = runtime.monotonic();
  let progress: SyncProgress = { collected: 0, quarantined: 0, received: 0, conflicts: 0, perSecond: 0 };
  let position = await to.position(name);
  for await (const batch of from.collect(position, signal)) {
    signal?.throwIfAborted();
    const changes = await valid(batch.changes);
    const conflicts = await to.receive(name, { ...batch, changes }, position);
    ({ position } = batch);
    for (const conflict of conflicts) await onConflict?.(conflict);
    const collected = progress.collected + batch.changes.length;
    const received = progress.received + changes.length;
    progress = {
      collected,
      quarantined: collected - received,
      received,
      conflicts: progress.conflicts + conflicts.length,
      perSecond: (1_000 * collected) / Math.max(1, runtime.monotonic() - began),
    };
    onProgress?.(progress);
  }
  return progress;
}
