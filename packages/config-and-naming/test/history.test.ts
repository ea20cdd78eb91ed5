import { type CopyStore, openConfig, openNaming } from '@quorate/config-and-naming';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { memoryCopy } from './memory-copy.js';
import { restorableStore } from './restorable-store.js';

const schemas = { payments: z.boolean().default(true), limit: z.number().default(0) };

async function world() {
  const runtime = createVirtualRuntime();
  const store = restorableStore(() => runtime.now());
  const backend = store.connect(runtime);
  const errors: string[] = [];
  const onError = ({ message }: Error) => errors.push(message);
  const open = async (copy?: CopyStore, through = backend) => {
    const config = await openConfig({ backend: through, runtime, namespace: 'shop', schemas, copy, onError });
    onTestFinished(() => config.close());
    return config;
  };
  const settle = () => runtime.advance(1_000);
  const empty = await store.backUp();
  /** The backup of a store that went through these releases. */
  const stranger = async (...limits: number[]) => {
    const other = restorableStore(() => runtime.now());
    const config = await open(undefined, other.connect(runtime));
    for (const limit of limits) await config.publish({ limit });
    return other.backUp();
  };
  /** Publishes as a version without identities does. */
  const publishWithoutIdentity = (version: number, values: object) => {
    const value = JSON.stringify({ version, values, at: runtime.now() });
    const keys = ['release', `history/${String(version).padStart(8, '0')}`];
    return backend.publish(keys.map((key) => ({ key: `config/shop/${key}`, value })));
  };
  return { runtime, store, backend, errors, onError, open, settle, empty, stranger, publishWithoutIdentity };
}

describe('a store that is emptied', () => {
  it('leaves running and restarted services their values, and the next publish goes on from them', async () => {
    const { store, errors, open, settle, empty } = await world();
    const copy = memoryCopy();
    const [running, stopping] = [await open(), await open(copy)];
    await running.publish({ payments: false });
    await settle();
    await store.restore(empty);
    await settle();
    await stopping.close();
    const [restarted, fresh] = [await open(copy), await open()];
    for (const config of [running, restarted]) {
      expect([config.get('payments'), config.status.source, config.health().status]).toEqual([
        false,
        'copy',
        'degraded',
      ]);
    }
    expect(errors).toEqual(Array(3).fill(expect.stringMatching(/keeps version 1 of shop.*it was emptied/)));

    expect(await running.publish({ limit: 5 })).toMatchObject({
      version: 2,
      values: { payments: false, limit: 5 },
    });
    await settle();
    for (const config of [running, restarted, fresh])
      expect([config.get('payments'), config.get('limit'), config.health().status]).toEqual([
        false,
        5,
        'working',
      ]);
    expect(errors).toHaveLength(3);
  });

  it('keeps the lists of the registry and their saved copy, and instances return at once', async () => {
    const { runtime, store, backend, errors, onError, settle, empty } = await world();
    const saved: number[] = [];
    const copy = {
      ...memoryCopy(),
      save: (text: string) =>
        Promise.resolve(void saved.push((JSON.parse(text) as { entries: [] }).entries.length)),
    };
    await using naming = await openNaming({ backend, runtime, onError, copy });
    await naming.register('stock', { address: 'a', ttlMs: 60_000 });
    await settle();
    saved.length = 0;
    await store.restore(empty);
    await settle();
    expect((await backend.get('naming/')).entries).toHaveLength(1);
    expect(naming.lookup('stock')).toMatchObject([{ confirmed: true }]);
    expect(new Set(saved)).toEqual(new Set([1]));
    expect(errors).toEqual([expect.stringMatching(/CONFIG_HISTORY_CHANGED/)]);
  });
});

describe('a store that is set back', () => {
  it('is followed and reported, and a position in the lost history is not taken for one in the new', async () => {
    const { store, errors, open, settle } = await world();
    const copy = memoryCopy();
    const [config, down] = [await open(), await open(copy)];
    await config.publish({ limit: 1 });
    const backup = await store.backUp();
    const lost = await config.publish({ limit: 2 });
    await settle();
    await down.close();
    await store.restore(backup);
    await settle();
    expect([config.get('limit'), config.status.source]).toEqual([1, 'live']);
    expect(errors).toEqual([expect.stringMatching(/has lost version 2 of shop.*keys that differ: limit/)]);

    await config.publish({ limit: 3 });
    await expect(config.publish({ limit: 9 }, { ifVersion: 2, ifAt: lost.at })).rejects.toMatchObject({
      code: 'CONFIG_CONFLICT',
    });
    await config.publish({ limit: 4 });
    await settle();
    const next = await config.releases(2, { at: lost.at })[Symbol.asyncIterator]().next();
    expect(next.value).toMatchObject({ type: 'resync', release: { version: 3 } });
    expect((await open(copy)).get('limit')).toBe(4);
    expect(errors).toHaveLength(2);
  });
});

describe("a stranger's store", () => {
  it.each([
    ['service', 1],
    ['store', -3],
  ] as const)(
    'is neither followed nor written to, until reconcile keeps the values of the %s',
    async (keep, limit) => {
      const { store, errors, open, settle, stranger } = await world();
      const copy = memoryCopy();
      const [running, down] = [await open(), await open(copy)];
      await running.publish({ limit: 1 });
      await settle();
      await down.close();
      await store.restore(await stranger(-1, -2, -3));
      await expect(running.publish({ limit: 2 })).rejects.toMatchObject({ code: 'CONFIG_HISTORY_CHANGED' });
      await settle();
      const fleet = [running, await open(copy), await open()];
      expect(fleet.map((config) => config.get('limit'))).toEqual([1, 1, -3]);
      expect(errors).toEqual(Array(2).fill(expect.stringMatching(/another history of shop/)));

      await running.reconcile(keep);
      await settle();
      for (const config of fleet)
        expect([config.get('limit'), config.health().status]).toEqual([limit, 'working']);
    },
  );

  it('is not overwritten by a publish that read an entry of the same revision just before the swap', async () => {
    const { store, backend, open, settle, stranger } = await world();
    const theirs = await stranger(-1);
    let swaps = 0;
    const config = await open(undefined, {
      ...backend,
      async publish(writes) {
        if (++swaps === 2) await store.restore(theirs);
        return backend.publish(writes);
      },
    });
    await config.publish({ limit: 1 });
    await settle();
    await expect(config.publish({ limit: 2 })).rejects.toMatchObject({ code: 'CONFIG_HISTORY_CHANGED' });
    expect((await open()).get('limit')).toBe(-1);
  });
});

describe('a store and a copy from before identities', () => {
  it('gain one at the first start, keep it beside publishers that know none, and have the same in a backup', async () => {
    const { store, backend, errors, open, settle, stranger, publishWithoutIdentity } = await world();
    await publishWithoutIdentity(1, { limit: 1 });
    const backup = await store.backUp();
    const { entries } = await backend.get('config/shop/release');
    const config = await open(
      memoryCopy(JSON.stringify({ version: 1, prefix: 'config/shop/release', confirmedAt: 0, entries })),
    );
    const identity = async () =>
      (await backend.get('config/shop/identity')).entries.map(({ value }) => value);
    const first = await identity();
    expect(first).toHaveLength(1);

    await config.publish({ limit: 2 });
    await publishWithoutIdentity(3, { limit: 3 });
    await config.publish({ payments: false });
    await settle();
    expect([config.get('limit'), config.status.version, errors]).toEqual([3, 4, []]);

    await store.restore(backup);
    await settle();
    expect([config.get('limit'), await identity()]).toEqual([1, first]);
    await store.restore(await stranger(-1));
    await settle();
    expect(config.get('limit')).toBe(1);
  });
});
