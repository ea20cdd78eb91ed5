/**
 * The background work of a group without a centre: owners of a key end up with the same versions, other nodes with none,
 * and deletions are forgotten. Keys travel one at a time. All progress is in the stores, so a restart continues it.
 */
import { identifierOption, sleep } from '@quorate/runtime';
import { ByteReader, ByteWriter } from '@quorate/runtime/bytes';
import type { Unsubscribe } from '@quorate/transport';
import { differences, encodeHashes, FAN_OUT } from '../core/hash-tree.js';
import { decodeVersions, encodeVersions, merged, nameOf, NO_VERSIONS } from '../core/versions.js';
import { ANSWER_MS, type QuorumParts, storeAt, versionsAt } from './group.js';

/** How many deletions one message is about. */
const FORGET_AT_ONCE = 100;

export class AntiEntropy<T> {
  constructor(
    private readonly parts: QuorumParts<T>,
    private readonly signal: AbortSignal,
  ) {}

  /** Answers the same work of other nodes. */
  listen(): readonly Unsubscribe[] {
    const { transport, keys, owners } = this.parts;
    return [
      transport.respond('move', async ({ body }) => {
        const from = new ByteReader(body);
        const [key, versions] = [identifierOption('key', from.string()), decodeVersions(from.bytes())];
        // While placements differ, two nodes could otherwise hand a key to each other, and both remove it.
        if (!owners(key).includes(transport.self)) return Uint8Array.of(0);
        await keys.update(key, (current) => merged(current, versions));
        return Uint8Array.of(1);
      }),
      transport.respond('forgettable', async ({ body }) => {
        const answers: number[] = [];
        for (const [key, name] of readNames(body)) answers.push((await this.#canForget(key, name)) ? 1 : 0);
        return Uint8Array.from(answers);
      }),
      transport.respond('forget', async ({ body }) => {
        await Promise.all(readNames(body).map(([key, name]) => keys.drop(key, name)));
        return new Uint8Array(0);
      }),
      // The hashes of all branches, or of the leaves of one; then the keys of one leaf with their hashes.
      transport.respond('tree', ({ from, body }) => encodeHashes(keys.tree(from).hashes(body[0]))),
      transport.respond('leaf', ({ from, body }) => {
        const to = new ByteWriter();
        for (const [key, hash] of keys.keysIn(Buffer.from(body).readUInt16BE(0), from)) {
          to.string(key).string(hash.toString(36));
          if (to.length > transport.capabilities.maxPayload / 2) break;
        }
        return to.finish();
      }),
    ];
  }

  /** Regularly compares data with every other node, and delivers keys that are kept for others. */
  async run(): Promise<void> {
    const { runtime, antiEntropyMs, transport, keys, members } = this.parts;
    while (!this.signal.aborted) {
      await this.#attempt(() => this.#pause(antiEntropyMs * (0.5 + runtime.random())));
      await this.#attempt(() => keys.resolveDoubts());
      for (const { id, up } of transport.peers()) {
        if (up && members.includes(id)) await this.#attempt(() => this.#compareWith(id));
      }
      for (const key of [...keys.strays]) await this.#attempt(() => this.#carryHome(key));
      await this.#attempt(() => this.#forgetDeletions());
    }
  }

  /**
   * Removes deletions that are old enough. Every member must confirm that it has the deletion, so that none is left with
   * an older value. Only the first owner of a key asks.
   */
  async #forgetDeletions(): Promise<void> {
    const { keys, owners, members, transport, runtime, keepDeletionsMs } = this.parts;
    const others = members.filter((id) => id !== transport.self);
    const dueMs = runtime.monotonic() - keepDeletionsMs;
    const due = [...keys.deletions].filter(
      ([key, sinceMs]) => sinceMs <= dueMs && owners(key)[0] === transport.self,
    );
    while (due.length > 0) {
      const page = await Promise.all(
        due.splice(0, FORGET_AT_ONCE).map(async ([key]) => [key, nameOf(await keys.get(key))] as const),
      );
      const ask = (channel: string, names: typeof page): Promise<Uint8Array[]> =>
        Promise.all(
          others.map((id) => transport.request(id, channel, writeNames(names), { timeoutMs: ANSWER_MS })),
        );
      const answers = await ask('forgettable', page);
      const agreed = page.filter((_, at) => answers.every((answer) => answer[at] === 1));
      await Promise.all(agreed.map(([key, name]) => keys.drop(key, name)));
      await ask('forget', agreed);
    }
  }

  /** Whether this node has exactly this deletion, or has nothing and needs nothing of the key. */
  async #canForget(key: string, name: string): Promise<boolean> {
    const { keys, owners, transport } = this.parts;
    const versions = await keys.get(key);
    return nameOf(versions) === name || (versions === NO_VERSIONS && !owners(key).includes(transport.self));
  }

  /** Finds the keys whose versions differ between this node and another, and brings both to the same state. */
  async #compareWith(node: string): Promise<void> {
    const { transport, keys } = this.parts;
    const ask = (channel: string, body: Uint8Array): Promise<Uint8Array> =>
      transport.request(node, channel, body, { timeoutMs: ANSWER_MS, signal: this.signal });
    const tree = keys.tree(node);
    for (const branch of differences(tree.hashes(), await ask('tree', new Uint8Array(0)))) {
      for (const at of differences(tree.hashes(branch), await ask('tree', Uint8Array.of(branch)))) {
        const leaf = branch * FAN_OUT + at;
        const question = Buffer.alloc(2);
        question.writeUInt16BE(leaf);
        const theirs = new ByteReader(await ask('leaf', question));
        const different = new Map(keys.keysIn(leaf, node).map(([key, hash]) => [key, hash.toString(36)]));
        while (theirs.remaining > 0) {
          const [key, hash] = [theirs.string(), theirs.string()];
          if (different.get(key) === hash) different.delete(key);
          else different.set(key, hash);
        }
        for (const key of different.keys()) await this.#exchange(node, identifierOption('key', key));
      }
    }
  }

  async #exchange(node: string, key: string): Promise<void> {
    const theirs = await versionsAt(this.parts, node, key);
    const both = await this.parts.keys.update(key, (current) => merged(current, theirs));
    if (nameOf(both) !== nameOf(theirs)) await storeAt(this.parts, node, key, both);
    await this.#pause(this.parts.movePauseMs);
  }

  /** Sends a key that this node does not own to its owners, and removes it once all of them have it. */
  async #carryHome(key: string): Promise<void> {
    const { keys, owners, transport, movePauseMs } = this.parts;
    const versions = await keys.get(key);
    const question = new ByteWriter().string(key).bytes(encodeVersions(versions)).finish();
    const answers = await Promise.all(
      owners(key).map((owner) => transport.request(owner, 'move', question, { timeoutMs: ANSWER_MS })),
    );
    if (answers.every(([stored]) => stored === 1)) await keys.drop(key, nameOf(versions));
    await this.#pause(movePauseMs);
  }

  async #pause(ms: number): Promise<void> {
    if (ms > 0) await sleep(this.parts.runtime, ms, { signal: this.signal, keepAlive: false });
  }

  /** Runs one step unless the node is closed. A failure is reported, and the next round tries again. */
  async #attempt(step: () => Promise<void>): Promise<void> {
    try {
      this.signal.throwIfAborted();
      await step();
    } catch (error) {
      if (!this.signal.aborted) this.parts.report(error);
    }
  }
}

type Names = readonly (readonly [key: string, name: string])[];

function writeNames(names: Names): Uint8Array {
  const to = new ByteWriter();
  for (const [key, name] of names) to.string(key).string(name);
  return to.finish();
}

function readNames(bytes: Uint8Array): Names {
  const from = new ByteReader(bytes);
  const names: [string, string][] = [];
  while (from.remaining > 0) names.push([from.string(), from.string()]);
  return names;
}
