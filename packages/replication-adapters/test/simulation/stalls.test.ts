// @tier slow
import {
  memoryStore,
  type PrimaryOptions,
  type PrimaryReplicated,
  replicate,
} from '@quorate/replication-adapters';
import { type Runtime, sleep } from '@quorate/runtime';
import { Simulation } from '@quorate/simulator';
import { createMemoryNetwork, createTransport } from '@quorate/transport';
import { expect, it } from 'vitest';

type Node = PrimaryReplicated<number>;

/** Three nodes in one process, as in the README. */
interface World {
  readonly runtime: Runtime;
  readonly primary: Node;
  readonly replicas: readonly [Node, Node];
  /** Holds up the stores of these nodes from now on: all calls, or those of one name. */
  readonly stall: (nodes: readonly Node[], durationMs: number, only?: string) => void;
  readonly pauseProcess: (durationMs: number) => void;
  /** Is called when a call reaches a store. */
  onCall: () => void;
}

async function simulate(
  program: (world: World) => Promise<void>,
  options: Partial<PrimaryOptions<number>> = {},
) {
  const simulation = new Simulation({ seed: 1 });
  const reported: string[] = [];
  let isDone = false;
  const process = simulation.node('process', async ({ runtime }) => {
    const network = createMemoryNetwork({ runtime });
    const members = ['a', 'b', 'c'];
    const stalls = new Map<string, { readonly untilMs: number; readonly only: string | undefined }>();
    const hooks = { onCall: (): void => undefined };
    const storeOf = (id: string) =>
      new Proxy(memoryStore(), {
        get(store, name) {
          const method: unknown = Reflect.get(store, name);
          if (typeof method !== 'function') return method;
          return async (...call: unknown[]) => {
            hooks.onCall();
            const { untilMs = 0, only = name } = stalls.get(id) ?? {};
            await sleep(runtime, 1 + (only === name ? Math.max(0, untilMs - simulation.nowMs) : 0));
            return Reflect.apply(method, store, call) as unknown;
          };
        },
      });
    const nodes = await Promise.all(
      members.map((id) =>
        replicate<number>({
          mode: 'primary',
          members,
          store: storeOf(id),
          transport: createTransport(network.link(id), { runtime }),
          onError: ({ message }) => void reported.push(message),
          ...options,
        }),
      ),
    );
    await nodes[0]?.write('apples', 12);
    await sleep(runtime, 100);
    const withRole = (role: string) => nodes.filter((node) => node.status().role === role);
    const world = Object.assign(hooks, {
      runtime,
      primary: withRole('primary')[0] as Node,
      replicas: withRole('replica') as [Node, Node],
      stall(stalled: readonly Node[], durationMs: number, only?: string) {
        for (const node of stalled)
          stalls.set(String(members[nodes.indexOf(node)]), { untilMs: simulation.nowMs + durationMs, only });
      },
      pauseProcess(durationMs: number) {
        process.pause();
        simulation.after(durationMs, () => {
          process.resume();
        });
      },
    });
    await program(world);
    await Promise.all(nodes.map((node) => node.close()));
    isDone = true;
  });
  await simulation.runUntil(() => isDone, 600_000);
  expect(reported).toEqual([]);
}

/** The work succeeds, and the primary is the same one afterwards. */
async function expectNoElection({ runtime, primary }: World, work: () => Promise<unknown>): Promise<void> {
  const { epoch } = primary.status();
  await work();
  await sleep(runtime, 3_000);
  expect(primary.status()).toMatchObject({ role: 'primary', epoch });
}

const STALLS = {
  'the process': ({ pauseProcess }, durationMs) => {
    pauseProcess(durationMs);
  },
  'the server of all stores': ({ stall, primary, replicas }, durationMs) => {
    stall([primary, ...replicas], durationMs);
  },
  'every commit': ({ stall, primary, replicas }, durationMs) => {
    stall([primary, ...replicas], durationMs, 'append');
  },
  'the stores of the replicas': ({ stall, replicas }, durationMs) => {
    stall(replicas, durationMs);
  },
} satisfies Record<string, (world: World, durationMs: number) => void>;

it.each([
  ['the process', 4_500, {}],
  ['the process', 8_000, { timeoutMs: 30_000 }],
  ['the server of all stores', 4_500, {}],
  ['the server of all stores', 1_000, { heartbeatMs: 100, suspectMs: 600 }],
  ['every commit', 4_500, {}],
  ['the stores of the replicas', 8_000, { timeoutMs: 30_000 }],
] as const)(
  'a stall of %s for %d ms deposes nobody and fails no write, at whichever call it begins',
  (what, durationMs, options) =>
    simulate(
      (world) =>
        expectNoElection(world, async () => {
          const [two, three] = world.replicas;
          for (let at = 1, calls = 1; calls >= at - 1; at++) {
            calls = 0;
            world.onCall = () => {
              if (++calls === at) STALLS[what](world, durationMs);
            };
            const { version } = await three.read('apples', { level: 'newest' });
            await two.write('apples', at, { ifVersion: version });
            world.onCall = () => undefined;
            // Pauses of the process follow each other at once. Two stalls of a store would add up for one write.
            if (what !== 'the process') await sleep(world.runtime, durationMs);
          }
        }),
      options,
    ),
);

it('a primary stays while its compaction and the server of all stores are slow', () =>
  simulate(
    (world) =>
      expectNoElection(world, async () => {
        const { runtime, stall, primary, replicas } = world;
        for (let n = 0; n < 10; n++) await primary.write('apples', n);
        // The next heartbeat begins the compaction.
        stall([primary, ...replicas], 8_000);
        await sleep(runtime, 8_000);
      }),
    { keepEntries: 2 },
  ));

it('a primary whose store alone is silent is replaced before that store times out', () =>
  simulate(async ({ runtime, stall, primary, replicas }) => {
    stall([primary], 9_000);
    await sleep(runtime, 8_000);
    expect(primary.status().role).toBe('replica');
    expect(replicas.map((node) => node.status().role).sort()).toEqual(['primary', 'replica']);
    await sleep(runtime, 5_000);
  }));
