// Plain writes beside those of an earlier commit: `npm run bench:plain-writes -w @quorate/replication-adapters -- COMMIT`.
//
// Both versions run in this process on stores in memory, in short rounds that alternate. The rest of the toolkit is
// today's for both, except for the state machine of the mode consensus.
import { execFileSync } from 'node:child_process';
import { mkdtemp, rm, symlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createMemoryLog } from '@quorate/durable-log';
import { createRaft, raftCodec } from '@quorate/raft-core';
import { startNode } from '@quorate/replicated-log';
import * as todaysKv from '@quorate/replicated-log/kv';
import * as today from '@quorate/replication-adapters';
import { systemRuntime } from '@quorate/runtime';
import { median, ratio, readable, reportTable } from '@quorate/testing/bench';
import { createMemoryNetwork, createTransport } from '@quorate/transport';

const [WRITERS, KEYS, ROUND_MS, WARM_ROUNDS, ROUNDS] = [64, 2_000, 150, 4, 24];
const VALUE = 'x'.repeat(256);
const members = ['a', 'b', 'c'];
const [commit = 'HEAD', ...only] = process.argv.slice(2);
const MODES = ['primary', 'quorum', 'multi-primary', 'causal', 'consensus'] as const;

interface Version {
  readonly kit: typeof today;
  readonly kv: typeof todaysKv;
}

async function checkOut(folder: string): Promise<Version> {
  const root = join(import.meta.dirname, '../../..');
  const paths = ['tsconfig.base.json', 'packages/replication-adapters', 'packages/replicated-log'];
  const input = execFileSync('git', ['archive', commit, ...paths], { cwd: root, maxBuffer: 2 ** 28 });
  execFileSync('tar', ['-x', '-C', folder], { input });
  await symlink(join(root, 'node_modules'), join(folder, 'node_modules'));
  return {
    kit: (await import(join(folder, 'packages/replication-adapters/src/index.ts'))) as typeof today,
    kv: (await import(join(folder, 'packages/replicated-log/src/kv.ts'))) as typeof todaysKv,
  };
}

/** Starts three nodes. The first of the result takes writes itself. */
async function group({ kit, kv }: Version, mode: (typeof MODES)[number]) {
  const network = createMemoryNetwork();
  const start = async (id: string) => {
    const transport = createTransport(network.link(id));
    if (mode !== 'consensus') {
      const node = await kit.replicate({
        mode: mode as 'primary',
        members,
        transport,
        store: kit.memoryStore(),
      });
      return {
        node,
        leads: () => mode === 'primary' && node.status().role === 'primary',
        close: () => node.close(),
      };
    }
    const log = await startNode({
      core: (recovered, seed) =>
        createRaft({ id, membership: { voters: members, learners: [] }, recovered, seed }),
      codec: raftCodec({ group: 'kv' }),
      transport,
      storage: createMemoryLog(),
      stateMachine: new kv.KvMachine(),
    });
    await transport.start();
    return {
      node: await kit.replicate({ mode, log }),
      leads: () => log.status().leader === id,
      close: () => log.close(),
    };
  };
  const nodes = await Promise.all(members.map(start));
  await nodes[0]?.node.write('first', VALUE, { timeoutMs: 60_000 });
  return nodes.sort((a, b) => Number(b.leads()) - Number(a.leads()));
}

/** Writes per second in one round. */
async function rateOf(node: today.Replicated<unknown> | undefined): Promise<number> {
  const startMs = systemRuntime.monotonic();
  let writes = 0;
  const write = async (): Promise<void> => {
    for (; systemRuntime.monotonic() - startMs < ROUND_MS; writes++)
      await node?.write(`key ${String(Math.floor(systemRuntime.random() * KEYS))}`, VALUE);
  };
  await Promise.all(Array.from({ length: WRITERS }, write));
  return (writes * 1_000) / (systemRuntime.monotonic() - startMs);
}

const folder = await mkdtemp(join(tmpdir(), 'plain-writes-'));
try {
  const versions = [await checkOut(folder), { kit: today, kv: todaysKv }];
  const rows: Record<string, Record<string, string>> = {};
  for (const mode of MODES.filter((one) => only.length === 0 || only.includes(one))) {
    const groups = await Promise.all(versions.map((version) => group(version, mode)));
    const [before, now]: [number[], number[]] = [[], []];
    for (let round = -WARM_ROUNDS; round < ROUNDS; round++) {
      for (const at of round % 2 === 0 ? [0, 1] : [1, 0]) {
        const rate = await rateOf(groups[at]?.[0]?.node);
        if (round >= 0) (at === 0 ? before : now).push(rate);
      }
    }
    await Promise.all(groups.flat().map(({ close }) => close()));
    rows[mode] = {
      'writes per second': readable(median(now)),
      'of the earlier commit': readable(ratio(now, before)),
    };
  }
  reportTable(`Plain writes beside ${commit}, ${String(WRITERS)} writers, 256 bytes`, rows);
} finally {
  await rm(folder, { recursive: true });
}
process.exit(0);
