import { memoryStore } from '@quorate/replication-adapters';
import { backup, BackupError, type BackupStorage, restore } from '@quorate/replication-adapters/backup';
import { describeError, type Runtime, sleep } from '@quorate/runtime';
import type { Simulation } from '@quorate/simulator';
import { copyOf } from '../changing-disk.js';
import { valueOf } from './history-ledger.js';
import type { World } from './history-world.js';
import { simStore } from './sim-store.js';

/** How many backups were made and refused. */
export const backupCounts = { made: 0, refused: 0 };

/** Keeps the files of backups in memory. */
export function memoryStorage(files = new Map<string, Uint8Array>()): BackupStorage {
  return {
    put: (name, bytes) => Promise.resolve(void files.set(name, bytes)),
    get: (name) => Promise.resolve(files.get(name)),
    list: () => Promise.resolve([...files.keys()]),
    delete: (name) => Promise.resolve(void files.delete(name)),
  };
}

/**
 * Backs up one node again and again, and restores each backup that succeeds. It has no stranger's value, and every key as
 * the store had it at the start, or later. Unless the store may be an earlier copy, that also holds for every write that
 * an earlier backup had and another node still has. Returns whether there is a backup yet.
 */
export function backUpRegularly(
  simulation: Simulation,
  world: World,
  id: string,
  mayGoBack: boolean,
  isEager: boolean,
): () => boolean {
  const { ledger, mode } = world;
  const disk = world.disks.get(id) ?? memoryStore();
  const storage = memoryStorage();
  const saved = new Map<string, string | undefined>();
  let eagerLeft = isEager ? 6 : 0;
  const pause = async (runtime: Runtime): Promise<void> => {
    const pauseMs = runtime.random() * 1_500;
    if (eagerLeft === 0) return sleep(runtime, pauseMs);
    const head = async (): Promise<string> =>
      JSON.stringify(await disk.load().then(({ last, notes }) => [last?.seq, notes]));
    const before = await head();
    for (let waitedMs = 0; waitedMs < pauseMs; waitedMs += 2) {
      await sleep(runtime, 2);
      if (world.faults.length === 0 || (await head()) === before) continue;
      eagerLeft--;
      return;
    }
  };
  simulation.node('backups', async ({ runtime }) => {
    // eslint-disable-next-line @typescript-eslint/no-confusing-void-expression -- the pause follows every pass
    for (; ; await pause(runtime)) {
      const [before, faults] = [await copyOf(disk), world.faults.length];
      const options = { runtime, full: runtime.random() < 0.2 };
      const failure = await backup(
        simStore(disk, runtime, () => false),
        storage,
        options,
      ).then(
        () => undefined,
        (error: unknown) => error,
      );
      if (
        failure !== undefined &&
        !(
          failure instanceof BackupError && /^(STORE_INCOMPLETE|STORE_BEHIND|WRONG_GROUP)$/.test(failure.code)
        )
      )
        simulation.fail('errors', describeError(failure), failure);
      backupCounts[failure === undefined ? 'made' : 'refused']++;
      if (failure !== undefined) continue;
      const restored = memoryStore();
      await restore(storage, restored, { runtime });
      for (const key of ledger.changes.keys()) {
        const value = valueOf(mode, await restored.get(key));
        const stored = valueOf(mode, await before.get(key));
        const isUndisturbed = faults === world.faults.length;
        const earlier = mayGoBack ? undefined : saved.get(key);
        const floors = [isUndisturbed ? stored : undefined, earlier].flatMap((one) =>
          one === undefined ? [] : [ledger.find(key, one)],
        );
        const isDeleted = isUndisturbed && stored === undefined && saved.get(key) !== undefined && !mayGoBack;
        const deletion = isDeleted ? ledger.find(key, undefined) : undefined;
        // A write that was not acknowledged may be taken back.
        const wrong = [undefined, deletion, ...floors].some(
          (floor) => !ledger.allows(key, value, floor?.token === undefined ? undefined : floor),
        );
        if (wrong)
          simulation.fail(
            'backup',
            `it has ${String(value)} of ${key}; the store had ${String(stored)}, the last backup ${String(earlier)}`,
          );
        saved.set(key, value);
      }
    }
  });
  return () => saved.size > 0;
}
