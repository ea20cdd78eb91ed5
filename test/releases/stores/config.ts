import assert from 'node:assert/strict';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Backend } from '@quorate/config-and-naming';
import { openNode } from '../node.js';
import type { Site } from '../site.js';
import { type Store, until } from '../store.js';

interface Opened {
  readonly backend: Backend;
  readonly snapshot?: () => Promise<unknown>;
  readonly close?: () => Promise<void>;
}

const BACKENDS: Record<string, (site: Site) => Promise<Opened>> = {
  async postgres(site) {
    const { configSchema, postgresBackend } = await import('@quorate/config-and-naming/postgres');
    return { backend: postgresBackend(await site.database('postgres', configSchema), { pollMs: 20 }) };
  },
  redis: async (site) => ({
    backend: (await import('@quorate/config-and-naming/redis')).redisBackend(await site.redis()),
  }),
  async log(site) {
    const { ConfigMachine, logBackend } = await import('@quorate/config-and-naming/replicated-log');
    const machine = new ConfigMachine();
    const { log, close } = await openNode(site, machine);
    return { backend: logBackend({ log, machine }), snapshot: () => log.snapshot(), close };
  },
};

/** A Standard Schema that takes any value. */
const anything = {
  '~standard': { version: 1, vendor: 'test', validate: (value: unknown) => ({ value }) },
} as const;

async function openShop(site: Site, backend: Backend, more: object = {}) {
  const { openConfig } = await import('@quorate/config-and-naming');
  const config = await openConfig({
    backend,
    namespace: 'shop',
    schemas: { limit: anything, password: anything },
    secrets: { names: ['password'], keys: [Buffer.alloc(32, 1).toString('base64')] },
    ...more,
  });
  site.atEnd(() => config.close());
  return config;
}

/** Two releases with an encrypted value, and a draft. */
const releases = (kind: string, open: (site: Site) => Promise<Opened>): Store => ({
  name: `config-${kind}`,
  since: 2,
  async write(site) {
    const { backend, snapshot, close } = await open(site);
    const config = await openShop(site, backend);
    await config.publish({ limit: 10, password: 'sésame' }, { author: 'ann' });
    await snapshot?.();
    await config.publish({ limit: 20 }, { author: 'bob' });
    await config.saveDraft('sale', { limit: 30 });
    await config.close();
    await close?.();
  },
  async read(site) {
    const { backend } = await open(site);
    const config = await openShop(site, backend);
    assert.deepEqual([config.get('limit'), config.get('password')], [20, 'sésame']);
    const history = (await config.history()).map(({ version, author }) => `${version} ${author ?? ''}`);
    assert.deepEqual(history.sort(), ['1 ann', '2 bob']);
    await config.publishDraft('sale');
    await until('the draft', () => config.get('limit') === 30);
    await config.rollback(1);
    await until('the first release', () => config.get('limit') === 10);
  },
});

/** The file from which a service starts while its backend is unavailable. */
const copy: Store = {
  name: 'config-copy',
  since: 2,
  async write(site) {
    const { fileCopy } = await import('@quorate/config-and-naming/file');
    const { memoryBackend } = await import('@quorate/config-and-naming/memory');
    const file = join(site.folder, 'copy.json');
    const config = await openShop(site, memoryBackend(), { copy: fileCopy(file) });
    await config.publish({ limit: 'ten thousand', password: 'sésame' });
    await until('the copy', () => existsSync(file) && readFileSync(file, 'utf8').includes('ten thousand'));
    await config.close();
  },
  async read(site) {
    const { fileCopy } = await import('@quorate/config-and-naming/file');
    const { redisBackend } = await import('@quorate/config-and-naming/redis');
    const closed = await site.redis();
    closed.disconnect();
    const backend = redisBackend(closed);
    const options = {
      copy: fileCopy(join(site.folder, 'copy.json')),
      startTimeoutMs: 50,
      onError: () => undefined,
    };
    const config = await openShop(site, backend, options);
    assert.deepEqual([config.get('limit'), config.get('password')], ['ten thousand', 'sésame']);
  },
};

export const configStores: Store[] = [
  ...Object.entries(BACKENDS).map(([kind, open]) => releases(kind, open)),
  copy,
];
