import {
  type CheckpointStore,
  migrate,
  type MigrationProgress,
  type MovementPlan,
  ownedRanges,
  plan,
  type Ring,
} from '@quorate/hash-ring';
import type { NodeId } from '@quorate/transport';
import { type Cluster, REPLICAS } from './cluster.ts';
import { call } from './protocol.ts';

interface Change {
  readonly before: Ring;
  readonly after: Ring;
  /** Nodes that do not answer any more. */
  readonly gone?: readonly NodeId[];
  readonly onProgress?: (progress: MigrationProgress) => void;
  /**
   * Resolves when all clients use `after` alone. Until it is called, they read from the old replicas. They write to the old and
   * the new ones until every client reads from the new ones.
   */
  readonly switchClients: () => unknown;
}

/** Copies the keys that a change of the placement moves, switches the clients over, and deletes the old copies. */
export async function rebalance(
  { transport }: Cluster,
  { before, after, gone = [], onProgress = () => undefined, switchClients }: Change,
): Promise<{ readonly movement: MovementPlan; readonly copied: number }> {
  const movement = plan(before, after, { replicas: REPLICAS, unavailable: gone });
  let copied = 0;
  await migrate(
    movement,
    async ({ start, end, to, from }) => {
      const { entries } = await call(transport, to, 'fetch', { start, end, from });
      copied += entries;
    },
    { concurrency: 8, onProgress, checkpoint: memoryCheckpoint() },
  );
  await switchClients();
  // `movement.releases` would miss the copies of removed nodes and of aborted plans, which could bring old entries back.
  for (const node of new Set([...before.nodes, ...after.nodes].map(({ id }) => id))) {
    if (gone.includes(node)) continue;
    await call(transport, node, 'sweep', { owned: ownedRanges(after, node, { replicas: REPLICAS }) });
  }
  return { movement, copied };
}

/** A service would keep it where a successor of this process finds it. */
function memoryCheckpoint(): CheckpointStore {
  let saved: Uint8Array | undefined;
  return { load: () => saved, save: (bytes) => void (saved = bytes) };
}
