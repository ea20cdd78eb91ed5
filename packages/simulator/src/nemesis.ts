/*
 * The nemesis draws from the seed which faults a run has, when they begin and how long they last, and schedules them.
 *
 * Each run leaves out each kind of fault with a probability of one half. For every remaining kind it draws how often it
 * occurs and how long it lasts. Runs that differ in kind find more errors than runs that all have every fault at medium
 * strength, because one fault often hides the effect of another (A. Groce et al., "Swarm Testing", ISSTA 2012).
 */
import { choiceOption, integerOption, InvalidOptionError, numberOption, optionNames } from '@quorate/runtime';
import type { NodeId } from '@quorate/transport';
import { FAULT_KINDS, type FaultKind, type FaultName, type Target } from './fault-kinds.js';
import type { Simulation } from './simulation.js';

/** Options of {@link nemesis}. */
export interface NemesisOptions {
  /** The period in which faults begin, in milliseconds of virtual time from now. The last one may end later. */
  readonly durationMs: number;
  /** The nodes that faults may affect. @defaultValue all present nodes */
  readonly nodes?: readonly NodeId[];
  /**
   * The kinds of faults to use: names of {@link FaultName}, or your own kinds.
   * @defaultValue all that fit the kind of network, except `bit-flip` and `silence`
   */
  readonly faults?: readonly (FaultName | FaultKind)[];
  /** Whether each run leaves out some kinds. Otherwise every run has all of them. @defaultValue true */
  readonly swarm?: boolean;
  /**
   * Average time between two faults of one kind over all runs, in milliseconds. @defaultValue a sixth of `durationMs`
   */
  readonly meanGapMs?: number;
  /** Average duration of a fault over all runs, in milliseconds. @defaultValue a twelfth of `durationMs` */
  readonly meanLengthMs?: number;
  /** The most nodes that the nemesis takes down at a time. @defaultValue all */
  readonly maxDown?: number;
  /**
   * Returns the most important node at the moment, such as the leader. It gets a third of the faults of single nodes.
   */
  readonly target?: () => NodeId | undefined;
}

/** Draws the faults of a run from its seed and schedules them. Returns the kinds of faults in this run. */
export function nemesis(simulation: Simulation, options: NemesisOptions): readonly string[] {
  optionNames('nemesis', options, {
    durationMs: true,
    nodes: true,
    faults: true,
    swarm: true,
    meanGapMs: true,
    meanLengthMs: true,
    maxDown: true,
    target: true,
  });
  const durationMs = numberOption('durationMs', options.durationMs);
  const nodes = options.nodes ?? [...simulation.nodes.keys()];
  for (const id of nodes) {
    if (!simulation.nodes.has(id)) throw new InvalidOptionError('nodes', id, 'nodes of the simulation');
  }
  const maxDown = integerOption('maxDown', options.maxDown ?? nodes.length);
  const meanGapMs = numberOption('meanGapMs', options.meanGapMs ?? durationMs / 6);
  const meanLengthMs = numberOption('meanLengthMs', options.meanLengthMs ?? durationMs / 12);
  const random = simulation.stream(`nemesis ${String(simulation.faultCount)}`);
  const pick = <T>(items: readonly T[]): T => items[Math.floor(random() * items.length)] as T;
  const names: string[] = [];
  for (const kind of kindsOf(simulation, options.faults)) {
    // Also drawn for a kind that is left out, so that the selection does not affect the details of the others.
    const gapMs = Math.max(1, meanGapMs * pick([0.25, 1, 1.75]));
    const lengthMs = meanLengthMs * pick([0.1, 0.9, 2]);
    const included = random() < 0.5 || options.swarm === false;
    if (!included || nodes.length === 0) continue;
    names.push(kind.name);
    for (let atMs = random() * 2 * gapMs; atMs < durationMs; atMs += random() * 2 * gapMs) {
      const chosen = pick(nodes);
      const targeted = random() < 1 / 3;
      const target: Target = {
        id: () => (targeted ? (options.target?.() ?? chosen) : chosen),
        nodes,
        mayGoDown: () => nodes.filter((id) => simulation.nodes.get(id)?.up === false).length < maxDown,
      };
      const drawn = kind.draw(simulation, target, random);
      simulation.fault({
        name: drawn.name,
        atMs: simulation.nowMs + atMs,
        durationMs: random() * 2 * lengthMs,
        begin: (show) => drawn.begin(show),
      });
    }
  }
  return names;
}

function kindsOf(simulation: Simulation, wanted: NemesisOptions['faults']): readonly FaultKind[] {
  if (wanted === undefined) {
    return FAULT_KINDS.filter(({ name, network }) => {
      return (
        name !== 'bit-flip' &&
        name !== 'silence' &&
        (network === undefined || network === simulation.network.kind)
      );
    });
  }
  const names = FAULT_KINDS.map(({ name }) => name);
  return wanted.flatMap((one) => {
    if (typeof one !== 'string') return [one];
    choiceOption('faults', one, names);
    return FAULT_KINDS.filter(({ name }) => name === one);
  });
}
