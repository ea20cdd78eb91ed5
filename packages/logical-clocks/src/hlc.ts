import { integerOption, optionNames, type Runtime, systemRuntime } from '@quorate/runtime';
import { type Hlc, HlcCore, hlcOption } from './core/hlc.js';
import { type NodeId, nodeOption } from './core/node-id.js';
import { HlcDriftError } from './errors.js';

/** A hybrid logical clock: timestamps close to the wall clock that never contradict causality. */
export interface HlcClock {
  /** The node of this clock. */
  readonly node: NodeId;
  /** The greatest time so far, without a new one. All zero before the first. */
  readonly last: Hlc;
  /**
   * Returns the time of a local event or of a message to send. It is greater than all times that this clock returned or
   * observed, whatever the wall clock does, and not behind the wall clock.
   *
   * After 65,536 times within one millisecond it runs ahead of the wall clock, by a millisecond for each 65,536.
   * @throws {@link HlcBoundError} if the wall clock is beyond the year 10889; see also {@link PersistedHlcClock}
   */
  now(): Hlc;
  /**
   * Returns the time of receiving a message that was sent at `remote`: also greater than `remote`.
   * @throws {@link HlcDriftError} if `remote` is more than `maxDriftMs` ahead of the wall clock; nothing changed
   * @throws InvalidOptionError if `remote` is not a valid time; nothing changed
   */
  observe(remote: Hlc): Hlc;
}

/** Options that all hybrid logical clocks share. */
export interface HlcOptions {
  /** This node. Two clocks with one id can return the same time. */
  readonly node: NodeId;
  /**
   * How far ahead of this wall clock an observed time may be, in milliseconds. It limits how much a machine with a
   * wrong clock can disturb the others.
   * @defaultValue 60_000
   */
  readonly maxDriftMs?: number;
  /**
   * The wall clock.
   * @defaultValue systemRuntime
   */
  readonly runtime?: Pick<Runtime, 'now'>;
}

/** The default limit of how far ahead of the wall clock an observed time may be. */
const DEFAULT_MAX_DRIFT_MS = 60_000;

/**
 * Creates a hybrid logical clock in memory. After a restart it does not know earlier times: pass the last stored time
 * as `restore`, or use {@link openHlc}, unless the wall clock certainly never goes back.
 * @throws {@link HlcDriftError} if `restore` is more than `maxDriftMs` ahead of the wall clock
 */
export function createHlc(options: HlcOptions & { readonly restore?: Hlc }): HlcClock {
  optionNames('createHlc', options, { node: true, maxDriftMs: true, runtime: true, restore: true });
  const { runtime = systemRuntime, restore } = options;
  const core = createHlcCore(options);
  if (restore !== undefined) {
    const { wall, logical } = hlcOption('restore', restore);
    restoreWithinDrift(core, 'the time to restore', wall, logical, runtime);
  }
  return {
    node: core.node,
    get last() {
      return core.last;
    },
    now: () => core.tick(runtime.now()),
    observe: (remote) => core.receive(remote, runtime.now()),
  };
}

/** Creates a core from the options that all clocks share. */
export function createHlcCore(options: HlcOptions): HlcCore {
  const maxDriftMs = integerOption('maxDriftMs', options.maxDriftMs ?? DEFAULT_MAX_DRIFT_MS);
  return new HlcCore(nodeOption('node', options.node), maxDriftMs);
}

/** Continues after a time of an earlier run. A time too far ahead is refused, because other nodes would refuse it. */
export function restoreWithinDrift(
  core: HlcCore,
  what: string,
  wall: number,
  logical: number,
  runtime: Pick<Runtime, 'now'>,
): void {
  const aheadMs = wall - runtime.now();
  if (aheadMs > core.maxDriftMs) throw new HlcDriftError(what, aheadMs, core.maxDriftMs);
  core.restore(wall, logical);
}
