// Backups in a bucket. The golden file keeps its objects as files, named after their keys.
import assert from 'node:assert/strict';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { S3_CREDENTIALS, startS3 } from '@quorate/testing';
import type { Site } from '../site.js';
import type { Store } from '../store.js';
import { check, fill, openReplica, openStore } from './replicas.js';

const Bucket = 'backups';

async function openBucket(site: Site) {
  const sdk = await import('@aws-sdk/client-s3');
  const { s3Storage } = await import('@quorate/replication-adapters/s3');
  const server = await startS3();
  site.atEnd(() => server.stop());
  // With its address, region and credentials given, a client asks nobody else.
  const client = new sdk.S3({
    endpoint: server.url,
    region: 'us-east-1',
    credentials: { ...S3_CREDENTIALS },
    forcePathStyle: true,
    defaultsMode: 'standard',
  });
  site.atEnd(() => {
    client.destroy();
  });
  await client.createBucket({ Bucket });
  const kit = await import('@quorate/replication-adapters/backup');
  return { ...kit, client, storage: s3Storage(client, { bucket: Bucket, prefix: 'stock ä' }) };
}

/** A full backup, an addition, and another addition that was interrupted after its first file. */
const backups: Store = {
  name: 'backups-in-s3',
  since: 3,
  async write(site) {
    const { backup, client, storage } = await openBucket(site);
    const store = await openStore(site, 'sqlite', 'a');
    const values = await openReplica(site, 'primary', store);
    await fill(values, () => backup(store, storage));
    await backup(store, storage);
    await values.write('late', 1);
    let puts = 0;
    const put = storage.put.bind(storage);
    const interrupted: typeof put = (name, ...rest) =>
      !name.startsWith('lock/') && ++puts > 1 ? Promise.reject(new Error('interrupted')) : put(name, ...rest);
    await assert.rejects(backup(store, Object.assign(storage, { put: interrupted })));
    assert.equal(puts, 2);
    await values.close();
    for (const { Key = '' } of (await client.listObjectsV2({ Bucket })).Contents ?? []) {
      const { Body } = await client.getObject({ Bucket, Key });
      writeFileSync(join(site.folder, encodeURIComponent(Key)), (await Body?.transformToByteArray()) ?? '');
    }
  },
  async read(site) {
    const { backup, restore, verifyBackup, client, storage } = await openBucket(site);
    for (const name of readdirSync(site.folder))
      await client.putObject({
        Bucket,
        Key: decodeURIComponent(name),
        Body: readFileSync(join(site.folder, name)),
      });
    const restored = async (name: string) => {
      const store = await openStore(site, 'sqlite', name);
      await restore(storage, store);
      return openReplica(site, 'primary', store);
    };
    await check(await restored('before'));

    const store = await openStore(site, 'sqlite', 'a');
    await backup(store, storage);
    await verifyBackup(storage, store);
    const after = await restored('after');
    assert.equal((await after.read('late')).value, 1);
    await check(after);
  },
};

export const s3Stores: Store[] = [backups];
