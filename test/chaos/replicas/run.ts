// One run: start a group of replicas, inflict each fault once in a random order, and audit all copies after each.
import { describeError, seededRandom } from '@quorate/runtime';
import { isolated } from '@quorate/testing';
import type { ChaosOptions, ChaosResult } from '../run.js';
import { audit } from './audit.js';
import { Changes } from './changes.js';
import { Clients, type World } from './clients.js';
import { REPLICA_FAULTS, type ReplicaFaultName } from './faults.js';
import { Group } from './group.js';
import { Ledger } from './ledger.js';
import type { Mode, StoreName } from './node/protocol.js';
import { Report } from './report.js';
import { compactTwice, outlastDeletions } from './thresholds.js';

interface ReplicasOptions extends Pick<ChaosOptions, 'programs' | 'seed' | 'log'> {
  readonly mode: Mode;
  readonly store: StoreName;
  readonly faults: readonly ReplicaFaultName[];
  /** Whether two of the three nodes run the last release. */
  readonly mixed?: boolean;
}

const FIRST_CHANGES = 4_000;

export async function runReplicas(options: ReplicasOptions): Promise<ChaosResult> {
  const { programs, seed, mode, store, mixed = false } = options;
  const report = new Report(options.log);
  const program = await programs.storeNode();
  const oldProgram = mixed ? await programs.storeNodeOfLastRelease() : undefined;
  await using server = store === 'sqlite' ? undefined : await isolated(store, {});
  await using group = new Group({ mode, store, url: server?.url ?? '', report, program, oldProgram });
  const ledger = new Ledger();
  const parts = { mode, group, ledger, report, changes: new Changes(seed) };
  try {
    await play({ ...parts, clients: new Clients(parts) }, options);
  } catch (error) {
    report.wrong(describeError(error));
  }
  return report.result();
}

async function play(world: World, { seed, faults }: ReplicasOptions): Promise<void> {
  const { group, clients, report } = world;
  const random = seededRandom(seed);
  const order = faults.map((name) => ({ name, rank: random() })).sort((a, b) => a.rank - b.rank);

  report.say('start');
  await group.found([await group.provide(), await group.provide(), await group.provide()]);
  await audit(world);
  await clients.during(() => clients.burst(FIRST_CHANGES));
  await audit(world);
  await outlastDeletions(world);

  for (const { name } of order) {
    const victim = await drawVictim(group, random);
    report.say(`${name} (${victim})`);
    await REPLICA_FAULTS[name](world, { victim, random });
    await audit(world);
  }

  report.say('pass the thresholds');
  await outlastDeletions(world);
  // A long absence ends with these compactions.
  if (order.at(-1)?.name !== 'long-absence') await compactTwice(world);
  await audit(world);
  report.say('close');
  for (const node of group.members) await group.close(node);
}

/** The leader is hit more often than the others. Nodes of the last release are spared, since it has its own known faults. */
async function drawVictim(group: Group, random: () => number): Promise<string> {
  const leader = await group.leader();
  const nodes = [...group.judged, ...group.judged.filter((node) => node === leader)];
  return nodes[Math.floor(random() * nodes.length)] ?? '';
}
