// Three simulated nodes with a backend each, for the scenarios beside this file.
import type { Backend } from '@quorate/config-and-naming';
import { broadcastBackend } from '@quorate/config-and-naming/broadcast';
import { ConfigMachine, logBackend } from '@quorate/config-and-naming/replicated-log';
import { createFileLog } from '@quorate/durable-log/file';
import { createPaxos, paxosCodec } from '@quorate/paxos-core';
import { createRaft, raftCodec } from '@quorate/raft-core';
import { startNode } from '@quorate/replicated-log';
import type { SimProcess, Simulation } from '@quorate/simulator';
import { createTransport } from '@quorate/transport';
import { createZab, zabCodec } from '@quorate/zab-core';

export const NODES = ['a', 'b', 'c'];
export const OPTIONS = { network: { sessionTimeoutMs: 300 }, clock: { maxSkewMs: 100 } };
export const FAULTS_MS = 2_000;
export const FAULTS = ['crash', 'kill', 'pause', 'partition', 'bridge', 'isolate', 'clog', 'reset'] as const;

export type Open<T = Backend> = (process: SimProcess, exit: () => void) => Promise<T>;

export const BACKENDS: readonly { name: string; isStrong: boolean; open: Open }[] = [
  ...(['raft', 'paxos', 'zab'] as const).map((name) => ({
    name,
    isStrong: true,
    open: openLog.bind(undefined, name),
  })),
  { name: 'broadcast', isStrong: false, open: openBroadcast },
];

export function startNodes(simulation: Simulation, main: Open<void>): void {
  for (const id of NODES)
    simulation.node(id, async (process) => {
      // A node gives up when its disk fails; its supervisor starts it again.
      const exit = (): void => {
        process.exit();
        simulation.after(50, () => {
          const node = simulation.nodes.get(id);
          if (node?.up === false) node.start();
        });
      };
      await main(process, exit).catch(exit);
    });
}

/** Three nodes whose configuration is in a replicated log, with files on their disks. */
async function openLog(
  protocol: 'raft' | 'paxos' | 'zab',
  { id, runtime, link, fileSystem }: SimProcess,
  exit: () => void,
): Promise<Backend> {
  const machine = new ConfigMachine();
  const transport = createTransport(link, { runtime });
  const node = {
    transport,
    storage: createFileLog({ directory: '/log', fileSystem, runtime, segmentBytes: 16_384 }),
    stateMachine: machine,
    tickMs: 10,
    timeoutMs: 500,
    // Few, so that nodes that were away get a snapshot, and their watchers a resync.
    snapshotEntries: 20,
    keepEntries: 5,
  };
  const shared = { id, membership: { voters: NODES, learners: [] }, electionTicks: 5 };
  const group = 'config';
  const log = await {
    raft: () =>
      startNode({
        ...node,
        core: (recovered, seed) => createRaft({ ...shared, recovered, seed }),
        codec: raftCodec({ group }),
      }),
    paxos: () =>
      startNode({
        ...node,
        core: (recovered, seed) => createPaxos({ ...shared, recovered, seed }),
        codec: paxosCodec({ group }),
      }),
    zab: () =>
      startNode({
        ...node,
        core: (recovered, seed) => createZab({ ...shared, recovered, seed }),
        codec: zabCodec({ group }),
      }),
  }[protocol]();
  log.stopped.addEventListener('abort', exit);
  await transport.start();
  return logBackend({ log, machine, runtime });
}

async function openBroadcast({ runtime, link }: SimProcess): Promise<Backend> {
  const transport = createTransport(link, { runtime });
  const backend = broadcastBackend(transport, { startMs: 100, compareMs: 200, onError: () => undefined });
  await transport.start();
  return backend;
}
