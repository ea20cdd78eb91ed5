// Backups that were made through a node of a group, with the indexes of their chunks and a fence.
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import type { BackupStorage } from '@quorate/replication-adapters/backup';
import type { Site } from '../site.js';
import type { Store } from '../store.js';
import { openGroup } from './replica-groups.js';
import { check, fill, openBackup, openStore } from './replicas.js';

type Mode = 'primary' | 'quorum';

/** Makes a chunk large enough to get an index, also under compression. */
const LARGE = createHash('shake256', { outputLength: 6_000 }).update('large').digest('base64');

async function startGroup(site: Site, mode: Mode) {
  const start = await openGroup(site, mode, ['a', 'b']);
  const [first, second] = [await openStore(site, 'sqlite', 'a'), await openStore(site, 'sqlite', 'b')];
  return Promise.all([start('a', first), start('b', second)]);
}

/** A full backup, an addition that failed, and one behind a fence. In the mode quorum they merge the members' copies. */
const groupBackup = (mode: Mode): Store<string> => ({
  name: `group-backup-${mode}`,
  since: 4,
  goldenOnly: true,
  async write(site) {
    const { backup, storage } = await openBackup(site);
    const [a, b] = await startGroup(site, mode);
    await fill(a, () => backup(a, storage));
    // The last chunk is the one whose index every addition reads.
    await a.write('large', LARGE);
    const put: BackupStorage['put'] = (name, ...rest) =>
      name.endsWith('.chunk') ? Promise.reject(new Error('interrupted')) : storage.put(name, ...rest);
    await assert.rejects(backup(a, { ...storage, put }), /interrupted/);
    const { series } = await backup(a, storage);
    const names = await storage.list();
    for (const ending of ['.index', '.fence'])
      assert.ok(
        names.some((name) => name.endsWith(ending)),
        `there is a file ${ending}`,
      );
    await Promise.all([a.close(), b.close()]);
    return series;
  },
  async read(site, series) {
    const { backup, restore, verifyBackup, storage } = await openBackup(site);
    const restored = async (name: string) => {
      const store = await openStore(site, 'sqlite', name);
      assert.equal((await restore(storage, store)).scope, 'group');
      const start = await openGroup(site, mode, [name]);
      const values = await start(name, store);
      assert.equal((await values.read('large')).value, LARGE);
      await check(values);
      return values;
    };
    await verifyBackup(storage);
    await restored('before');

    const [a] = await startGroup(site, mode);
    await a.write('late', 1);
    const fetched: string[] = [];
    const get: BackupStorage['get'] = (name, ...rest) => (fetched.push(name), storage.get(name, ...rest));
    const indexes = (await storage.list()).filter((name) => name.endsWith('.index'));
    assert.equal((await backup(a, { ...storage, get })).series, series);
    // An index that cannot be read is passed over in silence, and its chunk is fetched instead.
    for (const index of indexes)
      assert.deepEqual(
        [fetched.includes(index), fetched.includes(index.replace(/index$/, 'chunk'))],
        [true, false],
      );
    assert.equal((await (await restored('after')).read('late')).value, 1);
  },
});

export const groupBackupStores: Store[] = [groupBackup('primary'), groupBackup('quorum')];
