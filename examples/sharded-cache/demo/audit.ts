import {
  inRange,
  type MigrationProgress,
  type MovementPlan,
  type Ring,
  type TokenRange,
} from '@quorate/hash-ring';
import type { NodeId } from '@quorate/transport';
import { type Cluster, REPLICAS } from '../src/cluster.ts';
import type { Entry } from '../src/protocol.ts';
import { rebalance } from '../src/rebalance.ts';
import type { Traffic } from './traffic.ts';

/** The result of a change of members. */
export interface Rebalanced {
  readonly plan: MovementPlan;
  /** Entries that were copied. */
  readonly copied: number;
  /** The faults that the audit found; empty if there are none. */
  readonly faults: readonly string[];
}

/** Rebalances while clients go on reading and writing, then audits every node. */
export async function auditedRebalance(
  cluster: Cluster,
  before: Ring,
  after: Ring,
  traffic: Traffic,
  onProgress: (progress: MigrationProgress) => void,
): Promise<Rebalanced> {
  // The members that are gone were killed here; one that says goodbye could still be read from.
  const gone = before.nodes.flatMap(({ id }) => (after.node(id) === undefined ? [id] : []));
  const held = await contentsOf(cluster, after);
  traffic.start({ before, after, gone });
  const switchClients = (): Promise<void> => traffic.stop();
  const { movement, copied } = await rebalance(cluster, {
    before,
    after,
    gone,
    onProgress,
    switchClients,
  }).finally(switchClients);
  const now = await contentsOf(cluster, after);
  const faults = [
    ...traffic.faults,
    ...movement.lost.map(({ start, end }) => `tokens ${String(start)} to ${String(end)} are lost`),
    ...auditPlaces(after, now, traffic.entries),
    ...auditMoves(after, movement, held, now, traffic.entries),
  ];
  return { plan: movement, copied, faults };
}

type Contents = ReadonlyMap<NodeId, ReadonlyMap<string, Entry>>;

async function contentsOf(cluster: Cluster, { nodes }: Ring): Promise<Contents> {
  return new Map(await Promise.all(nodes.map(async ({ id }) => [id, await cluster.contents(id)] as const)));
}

/** Every key is on exactly the nodes where the placement says, in its latest version. */
function auditPlaces(placement: Ring, contents: Contents, entries: ReadonlyMap<string, Entry>): string[] {
  const faults: string[] = [];
  for (const { key, version } of entries.values()) {
    const wanted = new Set(placement.pick(key, REPLICAS));
    for (const [node, held] of contents) {
      const found = held.get(key)?.version;
      if (found !== (wanted.has(node) ? version : undefined)) {
        const place = wanted.has(node) ? `version ${String(version)}` : 'nothing';
        faults.push(`${node} has version ${String(found)} of ${key} where ${place} belongs`);
      }
    }
  }
  return faults;
}

/** Nodes gained and lost only keys of ranges that the plan names for them. */
function auditMoves(
  placement: Ring,
  movement: MovementPlan,
  before: Contents,
  after: Contents,
  entries: ReadonlyMap<string, Entry>,
): string[] {
  const faults: string[] = [];
  const planned = (ranges: readonly TokenRange[], key: string): boolean => {
    const token = placement.token(key);
    return ranges.some((range) => inRange(range, token));
  };
  for (const { id } of placement.nodes) {
    const moves = movement.moves.filter(({ to }) => to === id);
    const releases = movement.releases.filter(({ node }) => node === id);
    for (const key of entries.keys()) {
      const had = before.get(id)?.has(key) === true;
      const has = after.get(id)?.has(key) === true;
      if (has && !had && !planned(moves, key)) faults.push(`${id} got ${key}, which was not to move there`);
      if (had && !has && !planned(releases, key)) faults.push(`${id} lost ${key}, which was to stay`);
    }
  }
  return faults;
}
