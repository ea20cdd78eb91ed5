/** The faults that each seed of a simulated saga gets. */
import type { Simulation } from '@quorate/simulator';
import { deepestTurn, type Turn } from './turns.js';

/** The faults of a call, and those around a write. */
export const CALL_FAULTS = ['answer lost', 'doubled', 'killed', 'late', 'request lost', 'cut off'] as const;
export const WRITE_FAULTS = ['killed after', 'killed before', 'answer lost', 'cut off'] as const;

/** A fault that waits for its call or write. */
interface Armed {
  readonly choice: number;
  readonly show: (name: string) => void;
}

/** The number of calls and writes of a run, and the turns that its sagas can take. */
export interface Plan {
  readonly points: number;
  readonly turns: readonly Turn[];
}

/** The faults of one run. */
export interface Faults {
  /** By the number of the call or write that they hit. */
  readonly armed: Map<number, Armed>;
  turn?: Turn;
}

/** The number of runs with a single fault: without a turn, and with the deepest. */
function singlesOf({ points, turns }: Plan): number {
  return points * CALL_FAULTS.length * (turns.length === 0 ? 1 : 2);
}

/** Draws the faults of a run. The first seeds have none, then each turn and each single fault comes once, then several at a time. */
export function drawFaults(simulation: Simulation, plan: Plan): Faults {
  const { points, turns } = plan;
  const faults: Faults = { armed: new Map() };
  const random = simulation.stream('faults');
  const arm = (point: number, choice: number): void => {
    simulation.fault({
      name: `a fault at point ${String(point)} that was not reached`,
      atMs: 0,
      begin(show) {
        faults.armed.set(point, { choice, show });
        return undefined;
      },
    });
  };
  const take = (turn: Turn | undefined): void => {
    if (turn === undefined) return;
    simulation.fault({
      name: `${turn.step} ${turn.kind}`,
      atMs: 0,
      begin() {
        faults.turn = turn;
        return undefined;
      },
    });
  };
  const single = simulation.seed - FAULTLESS - turns.length - 1;
  if (single < 0) take(turns[single + turns.length]);
  else if (single < singlesOf(plan)) {
    const choice = Math.floor(single / points);
    if (choice >= CALL_FAULTS.length) take(deepestTurn(turns));
    arm(single % points, choice % CALL_FAULTS.length);
  } else {
    for (let left = 2 + Math.floor(random() * 3); left > 0; left--)
      arm(Math.floor(random() * points), Math.floor(random() * CALL_FAULTS.length));
    // Half of these runs take none.
    take(turns[Math.floor(random() * 2 * turns.length)]);
  }
  return faults;
}

/** The number of runs without a fault. */
const FAULTLESS = 10;

/** Enough runs for each turn and each single fault, and 300 more. */
export function runsOf(plan: Plan): number {
  return FAULTLESS + plan.turns.length + singlesOf(plan) + 300;
}
