// A process with three nodes of one version. Each message of its parent starts a round.
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { Replicated } from '@quorate/replication-adapters';
import { sleep, systemRuntime } from '@quorate/runtime';
import { type Toolkit, toolkitAt } from '../toolkit.js';

export interface Setup {
  readonly commit: string | undefined;
  readonly mode: 'primary' | 'quorum' | 'multi-primary' | 'causal' | 'consensus';
  readonly writers: number;
}
type Counts = Record<'messages' | 'bytes' | 'commits', number>;
/** All but the rate are per write. */
export type Round = Counts & Record<'rate' | 'cpuUs', number>;

const [KEYS, WAVES] = [2_000, 8];
const VALUE = 'x'.repeat(256);
const members = ['a', 'b', 'c'];

/** Calls `count` before each call of a method. */
function counted<O extends object>(object: O, method: keyof O, count: (...given: never[]) => void): O {
  const call = (object[method] as (...given: never[]) => unknown).bind(object);
  return Object.assign(object, { [method]: (...given: never[]) => (count(...given), call(...given)) });
}

async function startGroup(kit: Toolkit, mode: Setup['mode']) {
  // Without a latency, the idle nodes of a causal group of 2d89271 take all the CPU to poll each other.
  const network = kit.createMemoryNetwork({ latencyMs: mode === 'causal' ? 1 : 0 });
  const counts: Counts = { messages: 0, bytes: 0, commits: 0 };
  const commit = (): number => counts.commits++;
  const start = async (id: string) => {
    const link = counted(network.link(id), 'send', (_: string, frame: Uint8Array) => {
      counts.messages++;
      counts.bytes += frame.length;
    });
    const transport = kit.createTransport(link);
    if (mode !== 'consensus') {
      const store = counted(kit.memoryStore(), 'append', commit);
      const node = await kit.replicate({ mode: mode as 'primary', members, transport, store });
      return { node, leads: () => mode === 'primary' && node.status().role === 'primary' };
    }
    const log = await kit.startNode({
      core: (recovered, seed) =>
        kit.createRaft({ id, membership: { voters: members, learners: [] }, recovered, seed }),
      codec: kit.raftCodec({ group: 'kv' }),
      transport,
      storage: counted(kit.createMemoryLog(), 'write', commit),
      stateMachine: new kit.KvMachine(),
    });
    await transport.start();
    const node = await kit.replicate({ mode, log });
    return { node, leads: () => log.status().leader === id };
  };
  const started = await Promise.all(members.map(start));
  await started[0]?.node.write('first', VALUE, { timeoutMs: 60_000 });
  // A new group may elect again at once.
  await sleep(systemRuntime, 1_500);
  return {
    counts,
    /** The first one takes writes itself. Ask for each round, because the primary or leader may change. */
    nodesNow: (): Replicated<unknown>[] =>
      started.toSorted((a, b) => Number(b.leads()) - Number(a.leads())).map(({ node }) => node),
  };
}

const setup = JSON.parse(process.argv[2] ?? '') as Setup;
const writes = WAVES * setup.writers;
const { nodesNow, counts } = await startGroup(await toolkitAt(setup.commit), setup.mode);

/** A round ends when all nodes have its last write, so that it pays for all copies. */
async function run(round: number): Promise<Round> {
  const nodes = nodesNow();
  Object.assign(counts, { messages: 0, bytes: 0, commits: 0 });
  const [startMs, startCpu] = [systemRuntime.monotonic(), process.cpuUsage()];
  const write = async (): Promise<unknown> =>
    nodes[0]?.write(`key ${String(Math.floor(systemRuntime.random() * KEYS))}`, VALUE);
  for (let wave = 0; wave < WAVES; wave++) {
    await Promise.all(Array.from({ length: setup.writers }, write));
    // Writes that need no other node would never let a timer fire.
    await nextTurn();
  }
  const acknowledgedMs = systemRuntime.monotonic();
  await nodes[0]?.write('round', round);
  for (const node of nodes) while ((await node.read('round')).value !== round) await sleep(systemRuntime, 1);
  const { user, system } = process.cpuUsage(startCpu);
  // Where a node acknowledges by itself, the rate that lasts is that of the copies.
  const isLocal = setup.mode === 'causal' || setup.mode === 'multi-primary';
  return {
    rate: (writes * 1_000) / ((isLocal ? systemRuntime.monotonic() : acknowledgedMs) - startMs),
    cpuUs: (user + system) / writes,
    messages: counts.messages / writes,
    bytes: counts.bytes / writes,
    commits: counts.commits / writes,
  };
}

process.on('message', (round: number) => void run(round).then((result) => process.send?.(result)));
process.on('disconnect', () => process.exit(0));
process.send?.('ready');
