import { integerOption, InvalidOptionError, optionNames } from '@quorate/runtime';
import { ByteReader, ByteWriter } from '@quorate/runtime/bytes';
import { CounterExhaustedError } from '../errors.js';
import type { Dot } from './dot.js';
import {
  compareNodes,
  header,
  type NodeId,
  nodeOption,
  type Order,
  readHeader,
  readNode,
} from './node-id.js';
import { MAX_VECTOR_ENTRIES, VersionVector } from './version-vector.js';

/** A value of a {@link DottedVersionVectorSet}, with the write that created it. */
export interface Sibling<T> {
  readonly dot: Dot;
  readonly value: T;
}

/**
 * The writes of one node: they are numbered 1 to `counter`, and `values` holds those of the latest ones, newest first.
 */
interface Entry<T> {
  readonly node: NodeId;
  readonly counter: number;
  readonly values: readonly T[];
}

/**
 * The versions of one key on one replica, with exactly the real conflicts: a dotted version vector set (P. S. Almeida,
 * C. Baquero, R. Gonçalves, N. Preguiça, V. Fonte, "Scalable and Accurate Causality Tracking for Eventually Consistent
 * Stores", DAIS 2014).
 *
 * A write replaces the values that its writer had read, and becomes a sibling of all others. Plain version vectors fail
 * here when several clients write through one replica: they either lose a value or keep a replaced one. Immutable.
 * {@link DottedVersionVectorSet.sync} is commutative, associative and idempotent, so replicas that exchange their sets
 * in any order end up with the same values.
 *
 * This requires that every `node` is one replica that never forgets its writes. A replica that lost its disk must
 * return under a new id.
 */
export class DottedVersionVectorSet<T> {
  /** By node. Not a `#private` field, because two loaded copies of this class read each other's. */
  private readonly entries: readonly Entry<T>[];
  #context: VersionVector | undefined;

  private constructor(entries: readonly Entry<T>[]) {
    this.entries = entries;
  }

  /** The set of a key that was never written. */
  static empty<T>(): DottedVersionVectorSet<T> {
    return new DottedVersionVectorSet<T>([]);
  }

  /** The writes that this set knows. Give it to a reader, and pass it to `write` with the reader's next write. */
  get context(): VersionVector {
    this.#context ??= VersionVector.from(this.entries.map(({ node, counter }) => [node, counter] as const));
    return this.#context;
  }

  /**
   * The values that no known write has replaced: none, one, or the siblings of a conflict, in the order of their dots.
   */
  get values(): readonly T[] {
    return this.siblings.map(({ value }) => value);
  }

  /** The {@link DottedVersionVectorSet.values} with their dots, by node and counter. */
  get siblings(): readonly Sibling<T>[] {
    return this.entries.flatMap(({ node, counter, values }) =>
      values.map((value, age) => ({ dot: { node, counter: counter - age }, value })).reverse(),
    );
  }

  /**
   * Returns the set after a write at the replica `node` by a client that had read `readContext` (empty for a blind
   * write): the values that it read are replaced, and the others stay as siblings.
   * @throws InvalidOptionError if the context contains writes of `node` that it never made
   */
  write(readContext: VersionVector, value: T, node: NodeId): DottedVersionVectorSet<T> {
    nodeOption('node', node);
    const written = this.#counterOf(node);
    if (readContext.get(node) > written) {
      throw new InvalidOptionError(
        'readContext',
        readContext.toString(),
        `a context with at most the ${String(written)} writes that ${node} has made`,
      );
    }
    if (written >= Number.MAX_SAFE_INTEGER) throw new CounterExhaustedError(node);
    const rest = this.discard(readContext);
    const own = rest.entries.find((entry) => entry.node === node);
    const entry: Entry<T> = { node, counter: written + 1, values: [value, ...(own?.values ?? [])] };
    return new DottedVersionVectorSet(
      [...rest.entries.filter((other) => other.node !== node), entry].sort((a, b) =>
        compareNodes(a.node, b.node),
      ),
    );
  }

  /**
   * Returns the set without the values in `readContext`: a removal that concurrent writes survive. The context is kept,
   * so that a replica that still has the values does not bring them back.
   */
  discard(readContext: VersionVector): DottedVersionVectorSet<T> {
    const removed = new DottedVersionVectorSet<T>(
      Array.from(readContext, ([node, counter]) => ({ node, counter, values: [] })),
    );
    return this.sync(removed);
  }

  /** Merges both sets. Values that one set has and the other has replaced are dropped. */
  sync(other: DottedVersionVectorSet<T>): DottedVersionVectorSet<T> {
    if (this === other) return this;
    const merged: Entry<T>[] = [];
    let i = 0;
    let j = 0;
    while (i < this.entries.length || j < other.entries.length) {
      const left = this.entries[i];
      const right = other.entries[j];
      const order = left === undefined ? 1 : right === undefined ? -1 : compareNodes(left.node, right.node);
      if (left !== undefined && order <= 0) i++;
      if (right !== undefined && order >= 0) j++;
      if (left !== undefined && right !== undefined && order === 0) merged.push(joinEntries(left, right));
      else {
        const only = order < 0 ? left : right;
        if (only !== undefined) merged.push(only);
      }
    }
    return new DottedVersionVectorSet(merged);
  }

  /** How the histories of the two sets relate. */
  compare(other: DottedVersionVectorSet<T>): Order {
    return this.context.compare(other.context);
  }

  /** Resolves a conflict: replaces the siblings with one value, as a write of `node` that has read them all. */
  resolve(choose: (siblings: readonly Sibling<T>[]) => T, node: NodeId): DottedVersionVectorSet<T> {
    return this.write(this.context, choose(this.siblings), node);
  }

  /** Bytes that {@link DottedVersionVectorSet.decode} reads. */
  encode(encodeValue: (value: T) => Uint8Array): Uint8Array {
    const writer = new ByteWriter().raw(header('dvvs')).varint(this.entries.length);
    for (const { node, counter, values } of this.entries) {
      writer.string(node).varint(counter).varint(values.length);
      for (const value of values) writer.bytes(encodeValue(value));
    }
    return writer.finish();
  }

  /**
   * Reads what {@link DottedVersionVectorSet.encode} wrote.
   * @throws MalformedBytesError for malformed bytes; errors of `decodeValue` are passed on
   */
  static decode<T>(
    bytes: Uint8Array,
    decodeValue: (bytes: Uint8Array) => T,
    options: {
      /**
       * The largest value, in bytes.
       * @defaultValue 16 MiB
       */
      readonly maxValueBytes?: number;
    } = {},
  ): DottedVersionVectorSet<T> {
    optionNames('DottedVersionVectorSet.decode', options, { maxValueBytes: true });
    const maxValueBytes = integerOption('maxValueBytes', options.maxValueBytes ?? 2 ** 24);
    const reader = new ByteReader(bytes);
    readHeader(reader, 'dvvs');
    const size = reader.varint();
    if (size > MAX_VECTOR_ENTRIES) reader.fail(`${String(size)} entries`, 2);
    const entries: Entry<T>[] = [];
    for (let at = 0; at < size; at++) {
      const start = reader.offset;
      const node = readNode(reader);
      const previous = entries.at(-1);
      if (previous !== undefined && compareNodes(previous.node, node) >= 0)
        reader.fail('nodes that are not in ascending order', start);
      const counter = reader.varint();
      const live = reader.varint();
      if (counter === 0 || live > counter)
        reader.fail(`${String(live)} values of ${String(counter)} writes`, start);
      // The loop reads values that exist: the count alone must not allocate anything.
      const values: T[] = [];
      for (let one = 0; one < live; one++) values.push(decodeValue(reader.bytes(maxValueBytes).slice()));
      entries.push({ node, counter, values });
    }
    reader.end();
    return new DottedVersionVectorSet(entries);
  }

  #counterOf(node: NodeId): number {
    return this.entries.find((entry) => entry.node === node)?.counter ?? 0;
  }
}

/**
 * The live dots of one node on either side are (counter - values, counter]. A dot stays if both sides have it, or if
 * the other side has not seen it yet: that is, all above the greater of the two lower ends.
 */
function joinEntries<T>(a: Entry<T>, b: Entry<T>): Entry<T> {
  const newer = a.counter >= b.counter ? a : b;
  const replaced = Math.max(a.counter - a.values.length, b.counter - b.values.length);
  const live = Math.max(0, newer.counter - replaced);
  return live === newer.values.length ? newer : { ...newer, values: newer.values.slice(0, live) };
}
