// Draws the diagrams of docs/internals/protocols.md at each build: three whole nodes run in the simulator, and each message that a core
// receives becomes an arrow. A message like an earlier one of the same scene is left out, which removes most heartbeats.
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createFileLog } from '@quorate/durable-log/file';
import { createPaxos, paxosCodec } from '@quorate/paxos-core';
import { createRaft, raftCodec } from '@quorate/raft-core';
import { startNode } from '@quorate/replicated-log';
import { createKvClient, KvMachine } from '@quorate/replicated-log/kv';
import { checkSeeds } from '@quorate/simulator';
import { createTransport } from '@quorate/transport';
import { createZab, zabCodec } from '@quorate/zab-core';

const PROTOCOLS = {
  raft: [createRaft, raftCodec],
  paxos: [createPaxos, paxosCodec],
  zab: [createZab, zabCodec],
};
const VOTERS = ['a', 'b', 'c'];

export async function drawTraces(folder) {
  mkdirSync(folder, { recursive: true });
  for (const [name, protocol] of Object.entries(PROTOCOLS)) {
    const save = (scene, lines) => {
      const diagram = [
        '```mermaid',
        'sequenceDiagram',
        ...VOTERS.map((id) => `participant ${id}`),
        ...lines,
        '```',
      ];
      writeFileSync(join(folder, `${name}-${scene}.md`), diagram.join('\n'));
    };
    await checkSeeds({ name, run: (simulation) => story(simulation, protocol, save) }, { from: 1, count: 1 });
  }
}

async function story(simulation, protocol, save) {
  const lines = new Set();
  const nodes = startNodes(simulation, protocol, lines);
  const status = (id) => nodes.get(id)?.status();
  const leaderOf = (ids) => ids.find((id) => ids.every((one) => status(one)?.leader === id));
  const inStep = (ids) =>
    leaderOf(ids) !== undefined && ids.every((id) => status(id).applied === status(leaderOf(ids)).last);
  const until = (done) => simulation.runUntil(done, 60_000);
  const write = async (id) => {
    let done = false;
    void createKvClient(nodes.get(id))
      .put('lamp', 'sold')
      .then(() => (done = true));
    await until(() => done);
  };
  const scene = async (name, id, beginning, run) => {
    await simulation.runFor(1_020);
    lines.clear();
    const beganMs = simulation.nowMs;
    const end = await run();
    const tookMs = Math.round(simulation.nowMs - beganMs);
    save(name, [`Note over ${id}: ${beginning}`, ...lines, `Note over a,c: ${end} after ${tookMs} ms`]);
  };

  await until(() => inStep(VOTERS));
  const first = leaderOf(VOTERS);
  const others = VOTERS.filter((id) => id !== first);
  await write(first);
  await scene('write', first, 'leads, gets a write', async () => {
    await write(first);
    return 'the client has its answer';
  });
  await scene('partition', first, 'is cut off', async () => {
    simulation.network.isolate(first);
    await until(() => inStep(others));
    await write(leaderOf(others));
    return `${leaderOf(others)} leads and has committed a write`;
  });
  await scene('return', first, 'is back', async () => {
    simulation.network.heal();
    await until(() => inStep(VOTERS));
    return 'all have the same log';
  });
}

function startNodes(simulation, [create, codec], lines) {
  const nodes = new Map();
  for (const id of VOTERS)
    simulation.node(id, async ({ link, runtime, fileSystem }) => {
      const transport = createTransport(link, { runtime });
      const node = await startNode({
        core: (recovered, seed) =>
          traced(create({ id, seed, recovered, membership: { voters: VOTERS, learners: [] } }), lines),
        codec: codec({ group: 'docs' }),
        transport,
        storage: createFileLog({ directory: '/log', fileSystem, runtime }),
        stateMachine: new KvMachine(),
      });
      nodes.set(id, node);
      await transport.start();
    });
  return nodes;
}

function traced(core, lines) {
  const step = core.step.bind(core);
  core.step = (from, message) => {
    const { type, pre, entries = [] } = message;
    const details = entries.map((entry) => `${entry.kind} ${entry.index}`).join(', ');
    lines.add(`${from}->>${core.id}: ${pre ? 'pre-' : ''}${type}${details ? ` (${details})` : ''}`);
    step(from, message);
  };
  return core;
}
