import { seededRandom } from '@quorate/runtime';
import { describe, expect, it } from 'vitest';
import { differences, encodeHashes, FAN_OUT, hashOf, HashTree, leafOf } from '../src/core/hash-tree.js';

/** A tree, and the keys of each leaf. */
function treeOf(entries: ReadonlyMap<string, string>): { tree: HashTree; leaves: Map<number, number> } {
  const tree = new HashTree();
  const leaves = new Map<number, number>();
  for (const [key, value] of entries) {
    tree.toggle(leafOf(key), hashOf(key, Buffer.from(value)));
    leaves.set(leafOf(key), (leaves.get(leafOf(key)) ?? 0) + 1);
  }
  return { tree, leaves };
}

describe('the hash tree of a node', () => {
  it('leads to the few keys that differ, and says nothing about the others', () => {
    const random = seededRandom(5);
    const entries = new Map(Array.from({ length: 20_000 }, (_, n) => [`key ${String(n)}`, 'same']));
    const other = new Map(entries);
    const changed = Array.from({ length: 10 }, () => `key ${String(Math.floor(random() * 20_000))}`);
    for (const key of changed) other.set(key, 'different');
    const [mine, theirs] = [treeOf(entries), treeOf(other)];
    const leaves = differences(mine.tree.hashes(), encodeHashes(theirs.tree.hashes())).flatMap((branch) =>
      differences(mine.tree.hashes(branch), encodeHashes(theirs.tree.hashes(branch))).map(
        (at) => branch * FAN_OUT + at,
      ),
    );
    expect(new Set(leaves)).toEqual(new Set(changed.map(leafOf)));
    const looked = leaves.reduce((sum, leaf) => sum + (mine.leaves.get(leaf) ?? 0), 0);
    expect(looked).toBeLessThan(200);
  });

  it('is the same whatever the order of the changes, and empty when all are taken out', () => {
    const tree = new HashTree();
    const hashes = [1n, 2n, 3n, 2n ** 64n - 1n];
    for (const hash of [...hashes, ...hashes.toReversed()]) tree.toggle(FAN_OUT + 6, hash);
    expect(differences(tree.hashes(), encodeHashes(new HashTree().hashes()))).toEqual([]);
    tree.toggle(FAN_OUT + 6, 5n);
    expect(differences(tree.hashes(), new Uint8Array(0))).toEqual([1]);
    expect(differences(tree.hashes(1), new Uint8Array(3))).toEqual([6]);
  });
});
