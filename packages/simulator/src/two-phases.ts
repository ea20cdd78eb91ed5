import { describeError, numberOption, optionNames } from '@quorate/runtime';
import type { Simulation } from './simulation.js';

/** Options of {@link twoPhases}. */
export interface PhasesOptions {
  /** The duration of the faults, in milliseconds of virtual time. Safety must hold during all of it. */
  readonly faultsMs: number;
  /**
   * Called once after everything has healed. It either starts the work that must now succeed and resolves when it did,
   * or returns whether it has succeeded and is called again after every event.
   */
  readonly progress: () => boolean | Promise<unknown>;
  /** The time limit for progress after the healing, in milliseconds of virtual time. */
  readonly withinMs: number;
}

/**
 * Checks safety first, then liveness. In the first phase the faults of the simulation are active and the invariants are
 * checked. Then everything is healed, and there must be progress within a time limit. Progress cannot be promised
 * during faults, and a protocol that never does anything is safe, so both phases are needed (B. Alpern and F.
 * Schneider, "Defining liveness", 1985). Rejects with {@link ViolationError} of `progress` if the limit passes, or if
 * `progress` rejects.
 */
export async function twoPhases(simulation: Simulation, options: PhasesOptions): Promise<void> {
  const { faultsMs, withinMs, progress } = optionNames('twoPhases', options, {
    faultsMs: true,
    withinMs: true,
    progress: true,
  });
  numberOption('withinMs', withinMs);
  await simulation.runFor(faultsMs);
  simulation.heal();
  const begun = progress();
  if (typeof begun === 'boolean') {
    await simulation.runUntil(() => progress() === true, withinMs);
    return;
  }
  let done = false;
  begun.then(
    () => {
      done = true;
    },
    (error: unknown) => {
      const reason = describeError(error);
      simulation.fail('progress', `failed after everything was healed: ${reason}`, error);
      done = true;
    },
  );
  await simulation.runUntil(() => done, withinMs);
}
