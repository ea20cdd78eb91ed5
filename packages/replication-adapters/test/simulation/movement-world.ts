/*
 * Keys move while nodes crash and the network fails. One node leaves a ring with zones, two join it, and the nodes take the
 * new ring one after another, so for a while they disagree about the owners. With more than one copy, a node also loses its
 * disk. In the end each acknowledged key is at exactly its owners, with one value.
 */
import { createRing } from '@quorate/hash-ring';
import {
  memoryStore,
  type QuorumReplicated,
  replicate,
  ReplicationError,
} from '@quorate/replication-adapters';
import { sleep } from '@quorate/runtime';
import { nemesis, type Scenario, twoPhases } from '@quorate/simulator';
import { createTransport } from '@quorate/transport';
import { decodeVersions } from '../../src/core/versions.js';
import { simStore } from './sim-store.js';

const FAULTS_MS = 1_500;
const MEMBERS = ['a1', 'b1', 'c1', 'a2', 'b2'];

function placementOf(ids: readonly string[]) {
  const ring = createRing(ids.map((id) => ({ id, zone: id.charAt(0) })));
  return { pick: (key: string, count: number) => ring.pick(key, count, { distinctZones: true }) };
}

const [BEFORE, AFTER] = [placementOf(MEMBERS.slice(0, 3)), placementOf(MEMBERS.slice(1))];

export const movementScenario: Scenario = {
  name: 'quorum-movement',
  options: { network: { sessionTimeoutMs: 200, straggle: 0.02 }, clock: { maxSkewMs: 500 } },
  async run(simulation) {
    const n = 1 + Math.floor(simulation.random() * 3);
    const machines = MEMBERS.map((id) => ({ id, disk: memoryStore(), placement: BEFORE }));
    const nodes = new Map<string, QuorumReplicated<string>>();
    const acknowledged: string[] = [];
    let [writes, writing] = [0, true];
    for (const machine of machines) {
      simulation.node(machine.id, async ({ link, runtime }) => {
        const node = await replicate<string>({
          mode: 'quorum',
          n,
          members: MEMBERS,
          placement: machine.placement,
          store: simStore(machine.disk, runtime, () => false),
          transport: createTransport(link, { runtime }),
          antiEntropyMs: 100,
          onError: () => undefined,
        });
        nodes.set(machine.id, node);
        while (writing) {
          const key = `key ${String(writes++)}`;
          try {
            await node.write(key, key, { timeoutMs: 300 });
            acknowledged.push(key);
          } catch (error) {
            if (!(error instanceof ReplicationError)) throw error;
          }
          await sleep(runtime, runtime.random() * 200);
        }
      });
    }
    await simulation.runUntil(() => acknowledged.length > 20, 20_000);

    const unlucky = n > 1 ? machines[Math.floor(simulation.random() * machines.length)] : undefined;
    for (const machine of machines) {
      simulation.after(simulation.random() * FAULTS_MS, () => {
        const node = simulation.nodes.get(machine.id);
        if (node?.up === true) node.crash();
        machine.placement = AFTER;
        if (machine === unlucky) machine.disk = memoryStore();
        node?.start();
      });
    }
    nemesis(simulation, {
      durationMs: FAULTS_MS,
      faults: ['crash', 'kill', 'pause', 'partition', 'isolate', 'clog', 'reset'],
    });

    const misplaced = async (): Promise<string | undefined> => {
      for (const key of acknowledged) {
        for (const { id, disk } of machines) {
          const stored = (await disk.get(key))?.value;
          const values = stored === undefined ? 0 : decodeVersions(stored).values.length;
          if (values !== (AFTER.pick(key, n).includes(id) ? 1 : 0))
            return `${id} has ${String(values)} values of ${key}`;
        }
      }
      return [...nodes.values()].some((node) => node.status().moving > 0) ? 'keys still move' : undefined;
    };
    await twoPhases(simulation, {
      faultsMs: FAULTS_MS,
      withinMs: 30_000,
      async progress() {
        writing = false;
        for (let attempt = 0; ; attempt++) {
          await simulation.sleep(400);
          const wrong = await misplaced();
          if (wrong === undefined) return;
          if (attempt > 40) throw new Error(wrong);
        }
      },
    });
  },
};
