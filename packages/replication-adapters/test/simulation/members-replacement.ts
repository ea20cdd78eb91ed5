/*
 * The mode consensus right after a member was replaced. The operator switches the removed node off as soon as `changeMembers`
 * resolves, and one of the new members crashes in the same moment. The other two are a majority, and must take writes.
 */
import { createMemoryLog } from '@quorate/durable-log';
import { createRaft, raftCodec } from '@quorate/raft-core';
import { startNode } from '@quorate/replicated-log';
import { KvMachine } from '@quorate/replicated-log/kv';
import { type Replicated, replicate } from '@quorate/replication-adapters';
import { sleep } from '@quorate/runtime';
import type { Scenario, SimProcess } from '@quorate/simulator';
import { createTransport } from '@quorate/transport';

const FIRST = ['n1', 'n2', 'n3'];
const CALL = { timeoutMs: 500 };

export const replacementScenario: Scenario = {
  name: 'members-consensus-replacement',
  options: { network: { sessionTimeoutMs: 300 } },
  async run(simulation) {
    const nodes = new Map<string, { readonly node: Replicated<number>; leads(): boolean }>();
    const writes = new Map<string, number>();
    const serve = async ({ id, link, runtime }: SimProcess): Promise<void> => {
      const transport = createTransport(link, { runtime });
      const membership = { voters: FIRST.includes(id) ? FIRST : [], learners: [] };
      const log = await startNode({
        core: (recovered, seed) => createRaft({ id, membership, recovered, seed }),
        codec: raftCodec({ group: 'kv' }),
        transport,
        storage: createMemoryLog(),
        stateMachine: new KvMachine(),
        tickMs: 15,
        onError: () => undefined,
      });
      await transport.start();
      const node = await replicate<number>({ mode: 'consensus', log, runtime });
      nodes.set(id, { node, leads: () => log.status().leader === id });
      for (;;) {
        const count = (): unknown => writes.set(id, (writes.get(id) ?? 0) + 1);
        await node.write(id, 1, CALL).then(count, () => undefined);
        await sleep(runtime, runtime.random() * 100);
      }
    };
    for (const id of [...FIRST, 'n4']) simulation.node(id, serve);
    const pick = (ids: readonly string[]): string => ids[Math.floor(simulation.random() * ids.length)] ?? '';
    const leader = (): string | undefined => FIRST.find((id) => nodes.get(id)?.leads());
    await simulation.runUntil(() => writes.size === FIRST.length && leader() !== undefined, 30_000);

    const removed = simulation.random() < 0.7 ? (leader() ?? '') : pick(FIRST);
    let survivors: readonly string[] = [];
    const replace = async (): Promise<void> => {
      let members: readonly string[] | undefined;
      while (members === undefined) {
        await simulation.sleep(20);
        const call = nodes
          .get(leader() ?? pick(FIRST))
          ?.node.changeMembers({ add: ['n4'], remove: [removed] });
        members = await call?.catch(() => undefined);
      }
      if (simulation.random() < 0.5) await simulation.sleep(simulation.random() * 50);
      const crashed = pick(members);
      for (const id of [removed, crashed]) simulation.nodes.get(id)?.crash();
      survivors = members.filter((id) => id !== crashed);
    };
    void replace();
    await simulation.runUntil(() => survivors.length > 0, 30_000);
    await simulation.runFor(100);
    writes.clear();
    const hasProgress = (): boolean => survivors.every((id) => writes.has(id));
    for (let left = 100; left > 0 && !hasProgress(); left--) await simulation.runFor(100);
    if (!hasProgress()) {
      const statuses = survivors.map((id) => [id, nodes.get(id)?.node.status()]);
      simulation.fail('progress', `without ${removed}, no write succeeds: ${JSON.stringify(statuses)}`);
    }
  },
};
