/** A group of any mode in virtual time, whose nodes can be cut off, restarted, wiped and added. */
import { createMemoryLog, createMemoryMedium } from '@quorate/durable-log';
import { createRing } from '@quorate/hash-ring';
import { createRaft, raftCodec } from '@quorate/raft-core';
import { startNode } from '@quorate/replicated-log';
import { KvMachine } from '@quorate/replicated-log/kv';
import { memoryStore, type ReplicaStore, type Replicated, replicate } from '@quorate/replication-adapters';
import type { NodeData } from '@quorate/replication-adapters/backup';
import { createVirtualRuntime, type VirtualRuntime } from '@quorate/runtime/virtual';
import { createMemoryNetwork, createTransport, type Transport } from '@quorate/transport';

/** `ring` is the mode quorum with five nodes, of which three keep each key. */
export const KINDS = ['primary', 'quorum', 'ring', 'multi-primary', 'causal', 'consensus'] as const;
export type Kind = (typeof KINDS)[number];

/** Short periods, so that a run of a few seconds compacts its logs and forgets its deletions. */
const SWEEPS = { antiEntropyMs: 400, keepDeletionsMs: 1_600 };
const OPTIONS = {
  primary: { mode: 'primary', keepEntries: 4, heartbeatMs: 150, suspectMs: 500 },
  quorum: { mode: 'quorum', ...SWEEPS },
  ring: {
    mode: 'quorum',
    n: 3,
    placement: (ids: readonly string[]) => ringOf(ids),
    ...SWEEPS,
  },
  'multi-primary': { mode: 'multi-primary', ...SWEEPS },
  causal: { mode: 'causal', keepEntries: 4 },
} as const;

const rings = new Map<string, ReturnType<typeof createRing>>();

function ringOf(ids: readonly string[]): ReturnType<typeof createRing> {
  const ring = rings.get(ids.join()) ?? createRing(ids.map((id) => ({ id })));
  rings.set(ids.join(), ring);
  return ring;
}

interface Running {
  readonly node: Replicated<number>;
  readonly data: NodeData;
  close(): Promise<void>;
}

export class BackupGroup {
  readonly runtime: VirtualRuntime;
  readonly running = new Map<string, Running>();
  stores = new Map<string, ReplicaStore>();
  members: readonly string[];
  #firstMembers: readonly string[];
  #media = new Map<string, ReturnType<typeof createMemoryMedium>>();
  readonly #network: ReturnType<typeof createMemoryNetwork>;
  #cuts: (readonly [string, string])[] = [];

  constructor(
    readonly kind: Kind,
    { seed, startMs, size }: { readonly seed: number; readonly startMs: number; readonly size: number },
  ) {
    this.runtime = createVirtualRuntime({ seed, startMs });
    this.#network = createMemoryNetwork({ runtime: this.runtime, latencyMs: 2 });
    this.members = this.#firstMembers = Array.from({ length: size }, (_, n) => `n${String(n + 1)}`);
  }

  /** Lets time pass until a promise settles. */
  async settled<T>(promise: Promise<T>): Promise<T> {
    let done = false;
    const end = (): void => void (done = true);
    promise.then(end, end);
    await this.runtime.runUntil(() => done, 300_000);
    return promise;
  }

  at(id: string): Running {
    const running = this.running.get(id);
    if (running === undefined) throw new Error(`${id} does not run`);
    return running;
  }

  /** Starts a node with the store that it had. One that is no member waits to be added. */
  async start(id: string): Promise<void> {
    const transport = createTransport(this.#network.link(id), { runtime: this.runtime });
    const { kind } = this;
    this.running.set(
      id,
      await (kind === 'consensus' ? this.#openLog(transport) : this.#openStore(transport, OPTIONS[kind])),
    );
  }

  async stop(id: string): Promise<void> {
    const running = this.running.get(id);
    this.running.delete(id);
    await running?.close();
  }

  /** Stops all nodes and takes their disks away. The function returned does so again, and puts the first disks back. */
  async removeDisks(): Promise<() => Promise<void>> {
    this.heal();
    for (const id of [...this.running.keys()]) await this.stop(id);
    const [stores, media, firstMembers] = [this.stores, this.#media, this.#firstMembers];
    [this.stores, this.#media, this.#firstMembers] = [
      new Map<string, never>(),
      new Map<string, never>(),
      this.members,
    ];
    return async () => {
      await this.removeDisks();
      [this.stores, this.#media, this.#firstMembers] = [stores, media, firstMembers];
    };
  }

  /** Cuts these nodes off from all others. */
  partition(side: readonly string[]): void {
    for (const id of side)
      for (const other of this.members.filter((one) => !side.includes(one))) {
        this.#network.sever(id, other);
        this.#cuts.push([id, other]);
      }
  }

  heal(): void {
    for (const [id, other] of this.#cuts) this.#network.restore(id, other);
    this.#cuts = [];
  }

  async #openStore(transport: Transport, options: (typeof OPTIONS)[keyof typeof OPTIONS]): Promise<Running> {
    const { members } = this;
    const store = this.stores.get(transport.self) ?? memoryStore();
    this.stores.set(transport.self, store);
    const node = await replicate<number>({
      ...(options as { readonly mode: 'causal' }),
      members,
      join: !members.includes(transport.self),
      store,
      transport,
      onError: () => undefined,
    });
    return { node, data: store, close: () => node.close({ drainMs: 0 }).then(() => transport.close()) };
  }

  async #openLog(transport: Transport): Promise<Running> {
    const id = transport.self;
    const medium = this.#media.get(id) ?? createMemoryMedium();
    this.#media.set(id, medium);
    const membership = { voters: this.#firstMembers.includes(id) ? this.#firstMembers : [], learners: [] };
    const storage = createMemoryLog({ medium });
    const log = await startNode({
      core: (recovered, seed) => createRaft({ id, membership, recovered, seed }),
      codec: raftCodec({ group: 'kv' }),
      transport,
      storage,
      stateMachine: new KvMachine(),
      tickMs: 50,
      snapshotEntries: 20,
      keepEntries: 5,
      onError: () => undefined,
    });
    await transport.start();
    const node = await replicate<number>({
      mode: 'consensus',
      log,
      runtime: this.runtime,
    });
    const close = async (): Promise<void> => {
      for (const part of [node, log, storage, transport]) await part.close();
    };
    return { node, data: log, close };
  }
}
