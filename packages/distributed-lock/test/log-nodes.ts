import {
  type LockLog,
  LockMachine,
  type ReplicatedLockSpace,
  replicatedLockSpace,
} from '@quorate/distributed-lock/replicated-log';
import { createMemoryLog, createMemoryMedium } from '@quorate/durable-log';
import { createPaxos, paxosCodec } from '@quorate/paxos-core';
import { createRaft, raftCodec } from '@quorate/raft-core';
import { type ConsensusCore, type MessageCodec, startNode } from '@quorate/replicated-log';
import type { CoreSetup } from '@quorate/replicated-log/conformance';
import type { Runtime } from '@quorate/runtime';
import { createMemoryNetwork, createTransport, type Transport } from '@quorate/transport';
import { createZab, zabCodec } from '@quorate/zab-core';

const IDS = ['a', 'b', 'c'];

/** The protocols that may carry the locks. */
interface Protocol {
  readonly create: (setup: CoreSetup & { readonly electionTicks: number }) => ConsensusCore<unknown>;
  readonly codec: MessageCodec<unknown>;
}
export const PROTOCOLS = {
  raft: { create: createRaft, codec: raftCodec({ group: 'locks' }) },
  paxos: { create: createPaxos, codec: paxosCodec({ group: 'locks' }) },
  zab: { create: createZab, codec: zabCodec({ group: 'locks' }) },
} as const satisfies Readonly<Record<string, Protocol>>;

interface LogNode {
  readonly log: LockLog & { close(): Promise<void> };
  readonly machine: LockMachine;
  readonly space: ReplicatedLockSpace;
  readonly transport: Transport;
}

/** Three nodes of a replicated log that keep locks, in memory, on disks that survive them. */
export class LogNodes {
  readonly ids = IDS;
  readonly up = new Map<string, LogNode>();
  readonly #disks = new Map(IDS.map((id) => [id, createMemoryMedium()]));
  readonly #network;

  constructor(
    readonly runtime: Runtime,
    readonly protocol: Protocol = PROTOCOLS.raft,
  ) {
    this.#network = createMemoryNetwork({ runtime, latencyMs: 0.5 });
  }

  node(id: string): LogNode {
    const node = this.up.get(id);
    if (node === undefined) throw new Error(`node ${id} is down`);
    return node;
  }

  async start(id: string): Promise<void> {
    const { runtime, protocol } = this;
    const transport = createTransport(this.#network.link(id), { runtime });
    const machine = new LockMachine();
    const medium = this.#disks.get(id);
    if (medium === undefined) throw new Error(`no disk of ${id}`);
    const log = await startNode({
      core: (recovered, seed) =>
        protocol.create({ id, seed, recovered, membership: { voters: IDS, learners: [] }, electionTicks: 5 }),
      codec: protocol.codec,
      transport,
      storage: createMemoryLog({ medium }),
      stateMachine: machine,
      tickMs: 10,
      // Takes snapshots often, so that a restart begins with one.
      snapshotEntries: 20,
      keepEntries: 5,
    });
    const space = replicatedLockSpace({ log, machine, runtime });
    await transport.start();
    this.up.set(id, { log, machine, space, transport });
  }

  async startAll(): Promise<void> {
    await Promise.all(IDS.map((id) => this.start(id)));
  }

  /** The process dies: unsynced writes are lost. */
  async crash(id: string): Promise<void> {
    this.#disks.get(id)?.crash();
    const { log, transport } = this.node(id);
    this.up.delete(id);
    await Promise.all([transport.close({ drainMs: 0 }), log.close()]);
  }

  async stopAll(): Promise<void> {
    const nodes = [...this.up.values()];
    this.up.clear();
    await Promise.all(
      nodes.map(async ({ space, log, transport }) => {
        await space.close();
        await log.close();
        await transport.close();
      }),
    );
  }
}
