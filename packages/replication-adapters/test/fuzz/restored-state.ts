/** Restores a backup into a new group, as an operator would, and reads all keys through one of its nodes. */
import { memoryStore } from '@quorate/replication-adapters';
import { type BackupStorage, restore } from '@quorate/replication-adapters/backup';
import { sleep } from '@quorate/runtime';
import { BackupGroup, type Kind } from './backup-group.js';
import type { RestoredState } from './write-history.js';

export interface Restoring {
  readonly kind: Kind;
  readonly seed: number;
  readonly nowMs: number;
  /** The number of nodes. The backup is restored on the first one, and read on the last. */
  readonly size: number;
  readonly to: string | Date | undefined;
}

export async function restoredState(
  storage: BackupStorage,
  { kind, seed, nowMs, size, to }: Restoring,
): Promise<RestoredState & Awaited<ReturnType<typeof restore>>> {
  const group = new BackupGroup(kind === 'ring' && size === 1 ? 'quorum' : kind, {
    seed,
    startMs: nowMs,
    size,
  });
  const { runtime, members } = group;
  const options = { runtime, ...(to !== undefined && { to }) };
  const startAll = (): Promise<unknown> => Promise.all(members.map((id) => group.start(id)));
  const run = async (): ReturnType<typeof restoredState> => {
    const store = memoryStore();
    group.stores.set('n1', store);
    if (kind === 'consensus') await startAll();
    const result = await restore(storage, kind === 'consensus' ? group.at('n1').data : store, options);
    if (kind !== 'consensus') await startAll();
    while (members.some((id) => !group.at(id).node.status().complete)) await sleep(runtime, 100);
    const level = kind === 'causal' || kind === 'multi-primary' ? 'eventual' : 'newest';
    const items = new Map<string, { value: number; expiresAtMs: number | undefined }>();
    const { node } = group.at(`n${String(size)}`);
    for await (const { key, value, expiresAt } of node.items({ level, timeoutMs: 30_000 }))
      items.set(key, { value, expiresAtMs: expiresAt?.getTime() });
    return { ...result, items, readAtMs: runtime.now() };
  };
  return group.settled(run());
}
