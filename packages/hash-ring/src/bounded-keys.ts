import { InvalidOptionError, optionNames } from '@quorate/runtime';
import { KeyStack } from './core/key-stack.js';
import { boundOf, loadFactorOption, totalWeight } from './partitioned.js';
import type { Placement, PlacementNode } from '@quorate/hash-ring';

/** Options of {@link createBoundedKeys}. */
export interface BoundedKeysOptions {
  /**
   * No node has more than this many times its fair share of the assigned keys, rounded up; 1 is perfect balance. The
   * closer to 1, the more keys lie elsewhere than the placement alone would put them, and move later.
   * @defaultValue 1.25
   */
  readonly loadFactor?: number;
}

/** A key that went from one node to another. */
export interface KeyMove {
  readonly key: string;
  readonly from: string;
  readonly to: string;
}

interface Assigned {
  readonly token: number;
  readonly bin: Bin;
  /** The bins that the key prefers to its own. */
  readonly passed: ReadonlySet<Bin>;
}

/** The state of a node that may have keys. */
interface Bin {
  readonly node: PlacementNode;
  bound: number;
  /** Keys on this node. */
  readonly keys: KeyStack;
  /** Those of them that prefer another node. */
  readonly guests: KeyStack;
  /** Keys that prefer this node to their present one, in the order in which it rejected them. */
  readonly waiting: Set<string>;
}

/**
 * Keys with bounded loads (V. Mirrokni, M. Thorup and M. Zadimoghaddam, "Consistent Hashing with Bounded Loads", SODA
 * 2018): with m keys, load factor c and weights w, no node ever has more than ceil(c * m * w / sum of w) of them. This
 * is true after every call, whatever was assigned and released before.
 *
 * A key goes to the first node in its order of preference that has room, and no key is away from a node that it prefers
 * while that node has room. To keep it that way, a call may move other keys, and returns those moves.
 *
 * Unlike a placement this is mutable and remembers every key, at some hundred bytes each. It is meant for tens of
 * thousands of sessions, tenants or shards; for more, bound the partitions instead ({@link createPartitioned}).
 */
export class BoundedKeys {
  readonly loadFactor: number;
  #placement: Placement;
  #bins: Map<string, Bin>;
  readonly #assigned = new Map<string, Assigned>();

  /** Use {@link createBoundedKeys}. @internal */
  constructor(placement: Placement, loadFactor: number) {
    this.loadFactor = loadFactor;
    this.#placement = placement;
    this.#bins = binsOf(placement);
  }

  /** The placement that determines the order of preference. */
  get placement(): Placement {
    return this.#placement;
  }

  /** How many keys are assigned. */
  get size(): number {
    return this.#assigned.size;
  }

  /** The node of an assigned key. */
  get(key: string): string | undefined {
    return this.#assigned.get(key)?.bin.node.id;
  }

  /** How many keys a node has. */
  load(id: string): number {
    return this.#bins.get(id)?.keys.size ?? 0;
  }

  /** How many keys a node may have at present. */
  bound(id: string): number {
    return this.#bins.get(id)?.bound ?? 0;
  }

  /**
   * Assigns a key to a node, or finds its present one. `node` is undefined if no node can have keys; `moved` lists the
   * other keys that had to move.
   */
  assign(key: string): { readonly node: string | undefined; readonly moved: readonly KeyMove[] } {
    if (typeof key !== 'string') throw new InvalidOptionError('key', key, 'a string');
    const present = this.#assigned.get(key);
    if (present !== undefined || this.#bins.size === 0) return { node: present?.bin.node.id, moved: [] };
    const raised = this.#setBounds(this.size + 1);
    this.#place(key, this.#placement.token(key));
    // The caller never saw the key at its first node, so its own move is left out.
    const moved = this.#fill(raised).filter((move) => move.key !== key);
    return { node: this.get(key), moved };
  }

  /** Releases a key, if it is assigned. Returns the keys that moved because of it. */
  release(key: string): readonly KeyMove[] {
    const present = this.#assigned.get(key);
    if (present === undefined) return [];
    this.#take(key, present);
    this.#assigned.delete(key);
    this.#setBounds(this.size);
    return compact([...this.#evict(), ...this.#fill([present.bin])]);
  }

  /**
   * Switches to another placement. Returns the keys that moved, including those of removed nodes. If no node is left,
   * every key is released and none of them is listed.
   */
  update(placement: Placement): readonly KeyMove[] {
    const keys = [...this.#assigned].map(([key, { bin }]) => ({ key, from: bin.node.id }));
    this.#placement = placement;
    this.#bins = binsOf(placement);
    this.#assigned.clear();
    if (this.#bins.size === 0) return [];
    this.#setBounds(keys.length);
    for (const { key } of keys) this.#place(key, placement.token(key));
    return keys.flatMap(({ key, from }) => {
      const to = this.get(key);
      return to === undefined || to === from ? [] : [{ key, from, to }];
    });
  }

  /** Puts a key on the first node with room, and queues it at the nodes that rejected it. */
  #place(key: string, token: number): void {
    const passed = new Set<Bin>();
    let home: Bin | undefined;
    this.#placement.walk(token, ({ id }) => {
      const bin = this.#bins.get(id);
      if (bin === undefined || passed.has(bin)) return false;
      if (bin.keys.size < bin.bound) {
        home = bin;
        return true;
      }
      passed.add(bin);
      return passed.size === this.#bins.size;
    });
    // The walk may miss a node of tiny weight, which has no point or slot, while all others are full.
    home ??= [...this.#bins.values()].find((bin) => bin.keys.size < bin.bound);
    if (home === undefined) throw new Error('invariant: the bounds add up to at least the keys');
    for (const bin of passed) bin.waiting.add(key);
    home.keys.add(key);
    if (passed.size > 0) home.guests.add(key);
    this.#assigned.set(key, { token, bin: home, passed });
  }

  /** Takes a key from its node and out of every queue. */
  #take(key: string, { bin, passed }: Assigned): void {
    bin.keys.delete(key);
    bin.guests.delete(key);
    for (const preferred of passed) preferred.waiting.delete(key);
  }

  #move(key: string, assigned: Assigned): KeyMove {
    this.#take(key, assigned);
    this.#place(key, assigned.token);
    return { key, from: assigned.bin.node.id, to: this.get(key) ?? '' };
  }

  /** Admits keys that prefer these nodes, and then keys that prefer the room which those left behind. */
  #fill(bins: readonly Bin[]): KeyMove[] {
    const moved: KeyMove[] = [];
    const open = [...bins];
    for (let bin = open.pop(); bin !== undefined; bin = open.pop()) {
      for (const key of bin.waiting) {
        if (bin.keys.size >= bin.bound) break;
        const assigned = this.#assigned.get(key);
        if (assigned === undefined) continue;
        moved.push(this.#move(key, assigned));
        open.push(assigned.bin);
      }
    }
    return compact(moved);
  }

  /** Moves keys away from nodes whose limit fell below their load; keys that prefer another node go first. */
  #evict(): KeyMove[] {
    const moved: KeyMove[] = [];
    for (const bin of this.#bins.values()) {
      while (bin.keys.size > bin.bound) {
        const key = bin.guests.last ?? bin.keys.last ?? '';
        const assigned = this.#assigned.get(key);
        if (assigned === undefined) break;
        moved.push(this.#move(key, assigned));
      }
    }
    return moved;
  }

  /** Sets the limits for this many keys. Returns the nodes whose limit grew. */
  #setBounds(keys: number): Bin[] {
    const total = totalWeight(this.#placement.nodes);
    const raised: Bin[] = [];
    for (const bin of this.#bins.values()) {
      const bound = boundOf(bin.node.weight, total, keys, this.loadFactor);
      if (bound > bin.bound && bin.waiting.size > 0) raised.push(bin);
      bin.bound = bound;
    }
    return raised;
  }
}

/** Bounded loads over the nodes of a placement of any strategy. */
export function createBoundedKeys(placement: Placement, options: BoundedKeysOptions = {}): BoundedKeys {
  optionNames('createBoundedKeys', options, { loadFactor: true });
  return new BoundedKeys(placement, loadFactorOption(options.loadFactor));
}

function binsOf(placement: Placement): Map<string, Bin> {
  return new Map(
    placement.nodes
      .filter(({ weight }) => weight > 0)
      .map((node) => [
        node.id,
        { node, bound: 0, keys: new KeyStack(), guests: new KeyStack(), waiting: new Set() },
      ]),
  );
}

/** Joins the moves of each key into one, from its first node to its last. */
function compact(moves: readonly KeyMove[]): KeyMove[] {
  const byKey = new Map<string, KeyMove>();
  for (const move of moves) byKey.set(move.key, { ...move, from: byKey.get(move.key)?.from ?? move.from });
  return [...byKey.values()].filter(({ from, to }) => from !== to);
}
