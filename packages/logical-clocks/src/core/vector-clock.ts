import { integerOption, optionNames } from '@quorate/runtime';
import { type NodeId, nodeOption } from './node-id.js';
import { MAX_VECTOR_ENTRIES, VersionVector } from './version-vector.js';

/** The vector clock of one process. Its stamps tell whether an event was before, after or concurrent with another. */
export interface VectorClock {
  /** The process of this clock. */
  readonly node: NodeId;
  /** Returns the stamp of the latest event, without a new event. */
  now(): VersionVector;
  /** Records a local event or the sending of a message: counts it and returns its stamp. */
  tick(): VersionVector;
  /** Records the receipt of a message: merges the sender's stamp, counts the receipt and returns its stamp. */
  observe(remote: VersionVector): VersionVector;
}

/** Options of {@link createVectorClock}. */
export interface VectorClockOptions {
  /** This process. Two processes with one id break every guarantee. */
  readonly node: NodeId;
  /**
   * The last stamp of the previous run. A process that lost its counter must take a new id.
   * @defaultValue no known events
   */
  readonly start?: VersionVector;
  /**
   * How many nodes to remember. Above this number the nodes whose counters moved longest ago are forgotten, but never
   * this one. So stamps stay small where nodes come and go, but a comparison across a forgotten node can report a false
   * conflict or miss a real one.
   * @defaultValue 16_384: nothing is forgotten; more nodes are an error
   */
  readonly maxEntries?: number;
}

/** Creates a vector clock (Fidge 1988, Mattern 1989). */
export function createVectorClock(options: VectorClockOptions): VectorClock {
  optionNames('createVectorClock', options, { node: true, start: true, maxEntries: true });
  const node = nodeOption('node', options.node);
  const maxEntries = integerOption('maxEntries', options.maxEntries ?? MAX_VECTOR_ENTRIES, {
    min: 1,
    max: MAX_VECTOR_ENTRIES,
  });
  /** The other nodes, in the order in which they last moved: a Set keeps the order of insertion. */
  const moved = new Set<NodeId>();
  let current = VersionVector.empty;

  const take = (next: VersionVector): void => {
    if (maxEntries < MAX_VECTOR_ENTRIES) {
      for (const [one, counter] of next) {
        if (one === node || counter === current.get(one)) continue;
        moved.delete(one);
        moved.add(one);
      }
      const others = next.get(node) > 0 ? next.size - 1 : next.size;
      const surplus = others - (maxEntries - 1);
      if (surplus > 0) {
        const forgotten = new Set([...moved].slice(0, surplus));
        for (const one of forgotten) moved.delete(one);
        next = next.prune((one) => !forgotten.has(one));
      }
    }
    current = next;
  };
  take(options.start ?? VersionVector.empty);

  return {
    node,
    now: () => current,
    tick() {
      take(current.increment(node));
      return current;
    },
    observe(remote) {
      take(current.merge(remote).increment(node));
      return current;
    },
  };
}
