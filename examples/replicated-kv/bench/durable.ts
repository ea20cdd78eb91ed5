// Three processes on loopback that sync to disk: each protocol, beside etcd and ZooKeeper, in the same run.
import type { ChildProcess } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { join } from 'node:path';
import {
  ask,
  cpuUs,
  endProcesses,
  etcdIsThere,
  freePorts,
  type LoadResult,
  median,
  quantile,
  ratio,
  readable,
  reportTable,
  runScript,
  startEtcdCluster,
  startZooKeeperCluster,
  until,
  zooKeeperIsThere,
} from '@quorate/testing/bench';
import { CORE_NAMES, type CoreName } from '../src/node/cores.js';
import type { ClientArguments } from './durable/client.js';
import type { NodeArguments } from './durable/node.js';

const IDS = ['a', 'b', 'c'];
const WARM_UP_MS = 3_000;

interface Store {
  readonly name: string;
  readonly servers: readonly ChildProcess[];
  readonly client: ChildProcess;
}

interface Round extends LoadResult {
  readonly serverCpuUs: number;
}

/** Options of the benchmark. */
export interface DurableOptions {
  readonly rounds: number;
  readonly forMs: number;
  /** The numbers of concurrent clients to measure. */
  readonly counts: readonly number[];
}

/** Measures durable puts in interleaved rounds, and prints a table. */
export async function benchDurable({ rounds, forMs, counts }: DurableOptions): Promise<void> {
  const folder = await mkdtemp(join(process.env['BENCH_DIRECTORY'] ?? '.', 'bench-cores-'));
  try {
    const stores: Store[] = [];
    for (const core of CORE_NAMES) stores.push(await startCore(core, join(folder, core)));
    if (etcdIsThere()) stores.push(await startOther('etcd', await startEtcdCluster(folder)));
    else console.error('etcd is not there, and is left out: apt-get install etcd-server');
    if (zooKeeperIsThere()) stores.push(await startOther('zookeeper', await startZooKeeperCluster(folder)));
    else
      console.error(
        'ZooKeeper is not there, and is left out: apt-get install zookeeper default-jre-headless',
      );
    const results = new Map<string, Round[][]>(stores.map(({ name }) => [name, counts.map(() => [])]));
    // Warms up, so that code is compiled and buffers are full, as on a server that has run for a while.
    for (const { client } of stores) await ask<LoadResult>(client, { clients: 64, forMs: WARM_UP_MS });
    for (let round = 0; round < rounds; round++) {
      for (const [at, clients] of counts.entries()) {
        for (const { name, servers, client } of stores) {
          const before = cpuUs(servers);
          const result = await ask<LoadResult>(client, { clients, forMs });
          const serverCpuUs = (cpuUs(servers) - before) / result.count;
          results.get(name)?.[at]?.push({ ...result, serverCpuUs });
        }
      }
    }
    print(results, counts, rounds, forMs);
  } finally {
    await endProcesses();
    await rm(folder, { recursive: true, force: true });
  }
}

async function startClient(options: ClientArguments): Promise<ChildProcess> {
  const client = runScript(new URL('durable/client.ts', import.meta.url), options, undefined);
  await ask(client, undefined);
  return client;
}

async function startCore(core: CoreName, folder: string): Promise<Store> {
  const free = await freePorts(IDS.length);
  const ports = Object.fromEntries(IDS.map((id, at) => [id, free[at] ?? 0]));
  const servers = IDS.map((id) => {
    const given: NodeArguments = { core, id, ports, directory: join(folder, id) };
    return runScript(new URL('durable/node.ts', import.meta.url), given, undefined);
  });
  const [first] = servers as [ChildProcess];
  const leader = await until(async () => (await ask<string>(first, {})) || undefined);
  const client = await startClient({ system: 'quorate', leader, port: ports[leader] ?? 0 });
  return { name: core, servers, client };
}

async function startOther(
  system: 'etcd' | 'zookeeper',
  { servers, port }: { readonly servers: readonly ChildProcess[]; readonly port: number },
): Promise<Store> {
  return { name: system, servers, client: await startClient({ system, port }) };
}

function print(
  results: ReadonlyMap<string, readonly Round[][]>,
  counts: readonly number[],
  rounds: number,
  forMs: number,
): void {
  const perSecond = ({ count, ms }: LoadResult): number => (count * 1_000) / ms;
  const table: Record<string, Record<string, string>> = {};
  for (const [at, clients] of counts.entries()) {
    for (const [name, byClients] of results) {
      const runs = byClients[at] ?? [];
      const of = (other: string): string => {
        const theirs = results.get(other)?.[at];
        return theirs === undefined ? '' : ratio(runs.map(perSecond), theirs.map(perSecond)).toPrecision(3);
      };
      table[`${clients} clients, ${name}`] = {
        'puts per second': readable(median(runs.map(perSecond))),
        'of etcd': of('etcd'),
        'of ZooKeeper': of('zookeeper'),
        'p50 ms': median(runs.map(({ latencies }) => quantile(latencies, 0.5))).toFixed(2),
        'p99 ms': median(runs.map(({ latencies }) => quantile(latencies, 0.99))).toFixed(2),
        'CPU µs per put, three servers': median(runs.map(({ serverCpuUs }) => serverCpuUs)).toFixed(0),
      };
    }
  }
  reportTable(
    `Three processes on loopback, every put synced by a quorum, values of 256 bytes, medians of ${rounds} rounds of ${forMs} ms, interleaved`,
    table,
  );
}
