// Chooses among the instances of a service: first the candidates, by health and zone, then one of them, by strategy.
import { createRendezvous } from '@quorate/hash-ring/rendezvous';
import { InvalidOptionError, optionNames } from '@quorate/runtime';
import type { Instance } from './service-list.js';

/** How `naming.pick` chooses. */
export interface PickOptions {
  /** Takes an instance of this zone while there is one. */
  readonly zone?: string | undefined;
  /**
   * Calls with one key go to one instance while the list stays the same, and few keys move when it changes
   * (rendezvous hashing). Takes precedence over `strategy`.
   */
  readonly key?: string | undefined;
  /**
   * `weighted`: at random, in proportion to the weights. `round-robin`: each in turn. `least-load`: the one with the fewest
   * open calls of this process for its weight, as `naming.acquire` counts them.
   * @defaultValue `weighted`
   */
  readonly strategy?: 'weighted' | 'round-robin' | 'least-load' | undefined;
}

const PICK_OPTIONS = { zone: true, key: true, strategy: true } as const;

/** The members of `given` that a call has no use for, if it is an instance of the registry. */
export function instanceNames(given: object): readonly (keyof Instance)[] | undefined {
  return 'confirmed' in Object(given)
    ? ['id', 'address', 'weight', 'zone', 'metadata', 'confirmed']
    : undefined;
}

/** Refuses an unknown option. An instance may stand for its `zone`. */
export function checkPickOptions(place: string, options: PickOptions): void {
  optionNames(place, options, PICK_OPTIONS, instanceNames(options));
}

/** The instances that take the calls from one zone. */
interface Candidates {
  readonly instances: readonly Instance[];
  readonly totalWeight: number;
  turn: number;
  placement?: { get(key: string): string | undefined };
}

/** The load balancer of one service. */
export class Balancer {
  /** Open calls, by the id of the instance. */
  readonly #loads = new Map<string, number>();
  /** Kept until the list changes. */
  readonly #zones = new Map<string | undefined, Candidates>();
  #instances: readonly Instance[] = [];

  /** Chooses an instance; undefined if the list is empty. `random` is in [0, 1). */
  pick(all: readonly Instance[], options: PickOptions, random: number): Instance | undefined {
    const { zone, key, strategy = 'weighted' } = options;
    if (all.length === 0) return undefined;
    const candidates = this.#candidates(all, zone, random);
    const { instances } = candidates;
    if (key !== undefined) {
      candidates.placement ??= createRendezvous(
        instances.map((one) => ({ id: one.id, weight: weightOf(one) })),
      );
      const id = candidates.placement.get(key);
      return instances.find((one) => one.id === id);
    }
    switch (strategy) {
      case 'weighted': {
        let rest = random * candidates.totalWeight;
        for (const one of instances) if ((rest -= weightOf(one)) < 0) return one;
        return instances.at(-1);
      }
      case 'round-robin':
        return instances[candidates.turn++ % instances.length];
      case 'least-load': {
        const loadOf = (one: Instance): number => (this.#loads.get(one.id) ?? 0) / weightOf(one);
        const least = instances.reduce((min, one) => Math.min(min, loadOf(one)), Number.POSITIVE_INFINITY);
        const best = instances.filter((one) => loadOf(one) === least);
        return best[Math.floor(random * best.length)];
      }
      default:
        throw new InvalidOptionError('strategy', strategy, 'weighted, round-robin or least-load');
    }
  }

  /** Counts a call that begins or ends. */
  count(id: string, change: 1 | -1): void {
    const load = (this.#loads.get(id) ?? 0) + change;
    if (load === 0) this.#loads.delete(id);
    else this.#loads.set(id, load);
  }

  #candidates(all: readonly Instance[], zone: string | undefined, random: number): Candidates {
    if (all !== this.#instances) this.#zones.clear();
    this.#instances = all;
    let candidates = this.#zones.get(zone);
    if (candidates === undefined) {
      const instances = candidatesOf(all, zone);
      const totalWeight = instances.reduce((sum, one) => sum + weightOf(one), 0);
      // A random first turn keeps a fleet from calling the same instance after each change.
      candidates = { instances, totalWeight, turn: Math.floor(random * instances.length) };
      this.#zones.set(zone, candidates);
    }
    return candidates;
  }
}

function candidatesOf(all: readonly Instance[], zone: string | undefined): readonly Instance[] {
  // While most are in doubt, the few others could not bear all calls.
  const confirmed = all.filter((one) => one.confirmed);
  const usable = 2 * confirmed.length >= all.length ? confirmed : all;
  const willing = usable.filter(({ weight }) => weight > 0);
  const near = willing.filter((one) => zone !== undefined && one.zone === zone);
  return [near, willing].find(({ length }) => length > 0) ?? usable;
}

/** An instance of weight 0 is a candidate only if all are, and they share the calls equally. */
function weightOf({ weight }: Instance): number {
  return weight === 0 ? 1 : weight;
}
