import { createHash } from 'node:crypto';
import { openConfig, type Release } from '@quorate/config-and-naming';
import { memoryBackend } from '@quorate/config-and-naming/memory';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';

const schemas = {
  limit: z.number().default(0),
  banner: z.string().default(''),
  theme: z.string().default(''),
};
const IDS = Array.from({ length: 100 }, (_, index) => `pod-${String(index)}`);

async function world() {
  const runtime = createVirtualRuntime();
  const backend = memoryBackend({ runtime });
  const fleet = await Promise.all(
    IDS.map((id) => openConfig({ backend, runtime, namespace: 'shop', schemas, instance: { id } })),
  );
  onTestFinished(async () => {
    await Promise.all(fleet.map((one) => one.close()));
  });
  const [config] = fleet;
  if (config === undefined) throw new Error('there are 100');
  const having = async (key: keyof typeof schemas, value: unknown): Promise<string[]> => {
    await runtime.advance(10);
    return IDS.filter((_, index) => fleet[index]?.get(key) === value);
  };
  return { backend, config, having };
}

describe('a trial', () => {
  it('stays with its instances while other keys are published, widened, promoted or aborted', async () => {
    const { config, having } = await world();
    await config.publish({ limit: 1 }, { to: { share: 0.3 } });
    const some = await having('limit', 1);
    expect(some.length).toBeGreaterThan(15);
    expect(some.length).toBeLessThan(45);
    await config.publish({ theme: 'dark' });
    await config.publish({ banner: 'Sale!' }, { to: { share: 0.3 } });
    const others = await having('banner', 'Sale!');
    expect(others.filter((id) => some.includes(id)).length).toBeLessThan(some.length * 0.6);
    expect([await having('limit', 1), await having('theme', 'dark')]).toEqual([some, IDS]);
    await expect(config.publish({})).rejects.toThrow(/CONFIG_NO_TRIAL.*several trials.*limit, banner/);

    await config.widen('banner', { share: 0.6 });
    const wider = await having('banner', 'Sale!');
    expect(wider).toEqual(expect.arrayContaining(others));
    expect(wider.length).toBeGreaterThan(others.length);
    await config.promote('banner');
    expect([await having('limit', 1), await having('banner', 'Sale!')]).toEqual([some, IDS]);
    await config.abort('limit');
    expect([await having('limit', 0), await config.trials()]).toEqual([IDS, []]);
    await expect(config.abort('limit')).rejects.toMatchObject({ code: 'CONFIG_NO_TRIAL' });
  });

  it('returns to its earlier share with a rollback, and ends when its key is published to everybody', async () => {
    const { config, having } = await world();
    await config.publish({ limit: 1, theme: 'dark' }, { to: { share: 0.1 } });
    const some = await having('limit', 1);
    await config.publish({}, { to: { share: 0.5 } });
    await config.rollback(1);
    expect(await having('limit', 1)).toEqual(some);
    await config.publish({ limit: 2 });
    expect([await having('limit', 2), await having('theme', 'dark')]).toEqual([IDS, some]);
  });

  it('can unset a key, and put a rollback on trial', async () => {
    const { config, having } = await world();
    await config.publish({ limit: 1 });
    await config.publish({ limit: 2, theme: 'dark' });
    await config.rollback(1, { to: { share: 0.5 } });
    const some = await having('limit', 1);
    expect(await having('theme', '')).toEqual(some);
    await config.unset(['limit'], { to: { share: 0.5 } });
    expect(await having('limit', 0)).toEqual(some);
    expect((await config.promote('limit')).before).toEqual({ theme: 'dark' });
  });

  it('is safe for a reader that knows one trial only, and one of such a publisher keeps its instances', async () => {
    const { backend, config, having } = await world();
    const single: Release = {
      version: 1,
      values: { limit: 1, theme: 'a' },
      before: { theme: 'a' },
      to: { share: 0.2, labels: null as never },
      at: 0,
    };
    await backend.publish([{ key: 'config/shop/release', value: JSON.stringify(single) }]);
    const chosen = IDS.filter(
      (id) => createHash('sha256').update(id).digest().readUInt32BE() / 2 ** 32 < 0.2,
    );
    expect(await having('limit', 1)).toEqual(chosen);
    const { values, to, before } = await config.publish({ banner: 'x' }, { to: { share: 0.9 } });
    expect({ values, to, before }).toEqual({
      values: { theme: 'a', banner: 'x' },
      to: { share: 0.9 },
      before: { theme: 'a' },
    });
    expect(await having('limit', 1)).toEqual(chosen);
  });
});
